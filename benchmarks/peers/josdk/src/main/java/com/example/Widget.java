package com.example;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import io.fabric8.kubernetes.api.model.Namespaced;
import io.fabric8.kubernetes.api.model.ObjectMetaBuilder;
import io.fabric8.kubernetes.client.CustomResource;
import io.fabric8.kubernetes.model.annotation.Group;
import io.fabric8.kubernetes.model.annotation.Version;
import java.util.List;

@Group("example.com")
@Version("v1")
public class Widget extends CustomResource<Widget.Spec, Widget.Status> implements Namespaced {

  @JsonIgnoreProperties(ignoreUnknown = true)
  public static class Spec {
    public long n;
    public String image;
    public int replicas;
    public List<Variable> env;
    public String text;
  }

  public static class Variable {
    public String name;
    public String value;
  }

  @JsonIgnoreProperties(ignoreUnknown = true)
  public static class Status {
    public Long observedGeneration;
  }

  /** Returns a widget with only the new status, because applying more would make the operator own it. */
  Widget observed() {
    Widget patch = new Widget();
    patch.setMetadata(
        new ObjectMetaBuilder().withName(getMetadata().getName()).withNamespace(getMetadata().getNamespace()).build());
    patch.setStatus(new Status());
    patch.getStatus().observedGeneration = getMetadata().getGeneration();
    return patch;
  }
}
