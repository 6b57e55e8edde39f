package com.example;

import io.fabric8.kubernetes.api.model.ConfigMap;
import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.javaoperatorsdk.operator.api.reconciler.Context;
import io.javaoperatorsdk.operator.api.reconciler.Reconciler;
import io.javaoperatorsdk.operator.api.reconciler.UpdateControl;

/** Writes a ConfigMap and a status for each widget. */
public class WorkReconciler implements Reconciler<Widget> {
  @Override
  public UpdateControl<Widget> reconcile(Widget widget, Context<Widget> context) {
    ConfigMap child =
        new ConfigMapBuilder()
            .withNewMetadata()
            .withName(widget.getMetadata().getName())
            .withNamespace(widget.getMetadata().getNamespace())
            .endMetadata()
            .withData(Children.data(widget))
            .build();
    child.addOwnerReference(widget);
    context.getClient().resource(child).fieldManager("widgets").forceConflicts().serverSideApply();
    return UpdateControl.patchStatus(widget.observed());
  }
}
