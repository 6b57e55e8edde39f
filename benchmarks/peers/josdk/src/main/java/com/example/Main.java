package com.example;

import io.javaoperatorsdk.operator.Operator;
import io.javaoperatorsdk.operator.api.reconciler.Reconciler;

/** Runs a Java Operator SDK operator. The arguments are the operator's name and the namespace to watch. */
public class Main {

  public static void main(String[] arguments) {
    int parallel = Integer.parseInt(System.getenv("BENCHMARK_PARALLEL"));
    Operator operator = new Operator(settings -> settings.withConcurrentReconciliationThreads(parallel));
    Reconciler<Widget> reconciler = arguments[0].equals("work") ? new WorkReconciler() : new SteadyReconciler();
    operator.register(reconciler, settings -> settings.settingNamespace(arguments[1]));
    operator.start();
  }
}
