# What a manager of controller-runtime 0.25.2 shows: each metric with its type, its labels and the bounds of its buckets.
# Taken from a manager at work; those that only tell about Go are left out.
certwatcher_read_certificate_errors_total: {type: counter, labels: []}
certwatcher_read_certificate_total: {type: counter, labels: []}
controller_runtime_active_workers: {type: gauge, labels: [controller]}
controller_runtime_conversion_webhook_panics_total: {type: counter, labels: []}
controller_runtime_max_concurrent_reconciles: {type: gauge, labels: [controller]}
controller_runtime_reconcile_errors_total: {type: counter, labels: [controller]}
controller_runtime_reconcile_panics_total: {type: counter, labels: [controller]}
controller_runtime_reconcile_time_seconds:
  type: histogram
  labels: [controller]
  buckets: 0.005 0.01 0.025 0.05 0.1 0.15 0.2 0.25 0.3 0.35 0.4 0.45 0.5 0.6 0.7 0.8 0.9 1 1.25 1.5 1.75 2 2.5 3 3.5
    4 4.5 5 6 7 8 9 10 15 20 25 30 40 50 60 +Inf
controller_runtime_reconcile_timeouts_total: {type: counter, labels: [controller]}
controller_runtime_reconcile_total: {type: counter, labels: [controller, result]}
controller_runtime_terminal_reconcile_errors_total: {type: counter, labels: [controller]}
controller_runtime_webhook_panics_total: {type: counter, labels: []}
leader_election_master_status: {type: gauge, labels: [name]}
process_cpu_seconds_total: {type: counter, labels: []}
process_max_fds: {type: gauge, labels: []}
process_open_fds: {type: gauge, labels: []}
process_resident_memory_bytes: {type: gauge, labels: []}
process_start_time_seconds: {type: gauge, labels: []}
process_virtual_memory_bytes: {type: gauge, labels: []}
rest_client_request_duration_seconds:
  type: histogram
  labels: [host, verb]
  buckets: 0.005 0.025 0.1 0.25 0.5 1 2 4 8 15 30 60 +Inf
rest_client_request_size_bytes:
  type: histogram
  labels: [host, verb]
  buckets: 64 256 512 1024 4096 16384 65536 262144 1.048576e+06 4.194304e+06 1.6777216e+07 +Inf
rest_client_requests_total: {type: counter, labels: [code, host, method]}
rest_client_response_size_bytes:
  type: histogram
  labels: [host, verb]
  buckets: 64 256 512 1024 4096 16384 65536 262144 1.048576e+06 4.194304e+06 1.6777216e+07 +Inf
workqueue_adds_total: {type: counter, labels: [controller, name]}
workqueue_depth: {type: gauge, labels: [controller, name, priority]}
workqueue_longest_running_processor_seconds: {type: gauge, labels: [controller, name]}
workqueue_queue_duration_seconds:
  type: histogram
  labels: [controller, name]
  buckets: 1e-08 1e-07 1e-06 9.999999999999999e-06 9.999999999999999e-05 0.001 0.01 0.1 1 10 100 1000 +Inf
workqueue_retries_total: {type: counter, labels: [controller, name]}
workqueue_unfinished_work_seconds: {type: gauge, labels: [controller, name]}
workqueue_work_duration_seconds:
  type: histogram
  labels: [controller, name]
  buckets: 1e-08 1e-07 1e-06 9.999999999999999e-06 9.999999999999999e-05 0.001 0.01 0.1 1 10 100 1000 +Inf
