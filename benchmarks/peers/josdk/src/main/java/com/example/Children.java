package com.example;

import io.fabric8.kubernetes.api.model.ConfigMap;
import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.api.model.Container;
import io.fabric8.kubernetes.api.model.ContainerBuilder;
import io.fabric8.kubernetes.api.model.EnvVar;
import io.fabric8.kubernetes.api.model.IntOrString;
import io.fabric8.kubernetes.api.model.ObjectMeta;
import io.fabric8.kubernetes.api.model.ObjectMetaBuilder;
import io.fabric8.kubernetes.api.model.Quantity;
import io.fabric8.kubernetes.api.model.Service;
import io.fabric8.kubernetes.api.model.ServiceBuilder;
import io.fabric8.kubernetes.api.model.apps.Deployment;
import io.fabric8.kubernetes.api.model.apps.DeploymentBuilder;
import io.javaoperatorsdk.operator.api.reconciler.Context;
import io.javaoperatorsdk.operator.processing.dependent.kubernetes.CRUDKubernetesDependentResource;
import java.util.Map;

/** Declares a widget's children as dependent resources. */
public class Children {

  public static class WidgetConfigMap extends CRUDKubernetesDependentResource<ConfigMap, Widget> {
    @Override
    protected ConfigMap desired(Widget widget, Context<Widget> context) {
      return new ConfigMapBuilder().withMetadata(metadata(widget)).withData(data(widget)).build();
    }
  }

  public static class WidgetService extends CRUDKubernetesDependentResource<Service, Widget> {
    @Override
    protected Service desired(Widget widget, Context<Widget> context) {
      return new ServiceBuilder()
          .withMetadata(metadata(widget))
          .withNewSpec()
          .withClusterIP("None")
          .withSelector(labels(widget))
          .addNewPort().withName("http").withProtocol("TCP").withPort(80).withTargetPort(new IntOrString("http")).endPort()
          .endSpec()
          .build();
    }
  }

  public static class WidgetDeployment extends CRUDKubernetesDependentResource<Deployment, Widget> {
    @Override
    protected Deployment desired(Widget widget, Context<Widget> context) {
      return new DeploymentBuilder()
          .withMetadata(metadata(widget))
          .withNewSpec()
          .withReplicas(widget.getSpec().replicas)
          .withNewSelector().withMatchLabels(labels(widget)).endSelector()
          .withNewTemplate()
          .withNewMetadata().withLabels(labels(widget)).endMetadata()
          .withNewSpec().withContainers(container(widget)).endSpec()
          .endTemplate()
          .endSpec()
          .build();
    }
  }

  static Map<String, String> data(Widget widget) {
    return Map.of("n", Long.toString(widget.getSpec().n), "image", widget.getSpec().image);
  }

  private static Container container(Widget widget) {
    return new ContainerBuilder()
        .withName("web")
        .withImage(widget.getSpec().image)
        .addNewPort().withName("http").withProtocol("TCP").withContainerPort(8080).endPort()
        .withEnv(widget.getSpec().env.stream().map(one -> new EnvVar(one.name, one.value, null)).toList())
        .withNewResources()
        .withRequests(Map.of("cpu", new Quantity("100m"), "memory", new Quantity("128Mi")))
        .withLimits(Map.of("memory", new Quantity("256Mi")))
        .endResources()
        .withNewReadinessProbe()
        .withPeriodSeconds(5)
        .withNewHttpGet().withPath("/healthz").withPort(new IntOrString("http")).endHttpGet()
        .endReadinessProbe()
        .build();
  }

  private static ObjectMeta metadata(Widget widget) {
    return new ObjectMetaBuilder()
        .withName(widget.getMetadata().getName())
        .withNamespace(widget.getMetadata().getNamespace())
        .withLabels(labels(widget))
        .build();
  }

  private static Map<String, String> labels(Widget widget) {
    return Map.of("app.kubernetes.io/name", "widget", "app.kubernetes.io/instance", widget.getMetadata().getName());
  }
}
