# opkit's metrics under the names of the Java Operator SDK (its MicrometerMetricsV2), for the SDK's own dashboard.
# This is a Prometheus rule file. The dashboard selects `service_name="josdk"`; change it here if yours has another one.
# `and on (job, instance) opkit_info` excludes other programs that use the same metric names.
groups:
  - name: josdk
    rules:
      - record: reconciliations_started_total
        expr: |
          label_replace(workqueue_adds_total, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk}
      - record: reconciliations_success_total
        expr: |
          label_replace(sum without (result) (controller_runtime_reconcile_total{result!="error"}), "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk}
      - record: reconciliations_failure_total
        expr: |
          label_replace(controller_runtime_reconcile_errors_total, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk}
      # Every failure is retried, except the terminal ones.
      - record: reconciliations_retries_total
        expr: |
          label_replace(controller_runtime_reconcile_errors_total - controller_runtime_terminal_reconcile_errors_total, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk}
      - record: reconciliations_active
        expr: |
          label_replace(controller_runtime_active_workers, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk}
      - record: reconciliations_queue
        expr: |
          label_replace(sum without (priority) (workqueue_depth), "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk}
      - record: custom_resources
        expr: |
          label_replace(opkit_objects, "controller_name", "$1", "resource", "([^.]+).*")
          and on (job, instance) opkit_info
        labels: {service_name: josdk}
      - record: events_received_total
        expr: |
          label_replace(sum without (type, verdict, by) (opkit_events_total{type="added"}), "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, event: ResourceEvent, action: ADDED}
      - record: events_received_total
        expr: |
          label_replace(sum without (type, verdict, by) (opkit_events_total{type="modified"}), "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, event: ResourceEvent, action: UPDATED}
      - record: events_received_total
        expr: |
          label_replace(sum without (type, verdict, by) (opkit_events_total{type="deleted"}), "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, event: ResourceEvent, action: DELETED}
      # The dashboard expects milliseconds, as the SDK exports them through OpenTelemetry.
      # Prometheus 3 stores the bound 1 as 1.0, and Prometheus 2 as 1.
      - record: reconciliations_execution_duration_milliseconds_count
        expr: |
          label_replace(controller_runtime_reconcile_time_seconds_count, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk}
      - record: reconciliations_execution_duration_milliseconds_sum
        expr: |
          label_replace(controller_runtime_reconcile_time_seconds_sum * 1000, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk}
      - record: reconciliations_execution_duration_milliseconds_bucket
        expr: |
          label_replace(controller_runtime_reconcile_time_seconds_bucket{le="0.01"}, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, le: "10"}
      - record: reconciliations_execution_duration_milliseconds_bucket
        expr: |
          label_replace(controller_runtime_reconcile_time_seconds_bucket{le="0.05"}, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, le: "50"}
      - record: reconciliations_execution_duration_milliseconds_bucket
        expr: |
          label_replace(controller_runtime_reconcile_time_seconds_bucket{le="0.1"}, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, le: "100"}
      - record: reconciliations_execution_duration_milliseconds_bucket
        expr: |
          label_replace(controller_runtime_reconcile_time_seconds_bucket{le="0.25"}, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, le: "250"}
      - record: reconciliations_execution_duration_milliseconds_bucket
        expr: |
          label_replace(controller_runtime_reconcile_time_seconds_bucket{le="0.5"}, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, le: "500"}
      - record: reconciliations_execution_duration_milliseconds_bucket
        expr: |
          label_replace(controller_runtime_reconcile_time_seconds_bucket{le=~"1([.]0)?"}, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, le: "1000"}
      - record: reconciliations_execution_duration_milliseconds_bucket
        expr: |
          label_replace(controller_runtime_reconcile_time_seconds_bucket{le=~"2([.]0)?"}, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, le: "2000"}
      - record: reconciliations_execution_duration_milliseconds_bucket
        expr: |
          label_replace(controller_runtime_reconcile_time_seconds_bucket{le=~"5([.]0)?"}, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, le: "5000"}
      - record: reconciliations_execution_duration_milliseconds_bucket
        expr: |
          label_replace(controller_runtime_reconcile_time_seconds_bucket{le=~"10([.]0)?"}, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, le: "10000"}
      - record: reconciliations_execution_duration_milliseconds_bucket
        expr: |
          label_replace(controller_runtime_reconcile_time_seconds_bucket{le=~"30([.]0)?"}, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, le: "30000"}
      - record: reconciliations_execution_duration_milliseconds_bucket
        expr: |
          label_replace(controller_runtime_reconcile_time_seconds_bucket{le="+Inf"}, "controller_name", "$1", "controller", "(.*)")
          and on (job, instance) opkit_info
        labels: {service_name: josdk, le: "+Inf"}
