package com.example;

import io.javaoperatorsdk.operator.api.reconciler.Context;
import io.javaoperatorsdk.operator.api.reconciler.Reconciler;
import io.javaoperatorsdk.operator.api.reconciler.UpdateControl;
import io.javaoperatorsdk.operator.api.reconciler.Workflow;
import io.javaoperatorsdk.operator.api.reconciler.dependent.Dependent;

/** Keeps a ConfigMap, a Service, a Deployment and a status for each widget. */
@Workflow(
    // Otherwise the workflow would run before the start of the run could be reported.
    explicitInvocation = true,
    dependents = {
      @Dependent(type = Children.WidgetConfigMap.class),
      @Dependent(type = Children.WidgetService.class),
      @Dependent(type = Children.WidgetDeployment.class)
    })
public class SteadyReconciler implements Reconciler<Widget> {
  private final long delay = Long.parseLong(System.getenv("BENCHMARK_DELAY_MS"));

  @Override
  public UpdateControl<Widget> reconcile(Widget widget, Context<Widget> context) throws InterruptedException {
    if (delay > 0) {
      report(widget);
      Thread.sleep(delay);
    }
    context.managedWorkflowAndDependentResourceContext().reconcileManagedWorkflow();
    if (delay == 0) {
      report(widget);
    }
    Widget.Status status = widget.getStatus();
    boolean current = status != null && widget.getMetadata().getGeneration().equals(status.observedGeneration);
    return current ? UpdateControl.noUpdate() : UpdateControl.patchStatus(widget.observed());
  }

  /** Prints a run as observing.py does. On Linux, both use the same clock. */
  private static void report(Widget widget) {
    System.out.println("seen " + widget.getMetadata().getName() + " " + System.nanoTime() / 1e9);
  }
}
