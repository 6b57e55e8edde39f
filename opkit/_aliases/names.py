"""List the legacy names, each with its current name."""

from __future__ import annotations

MODULES = {
    # The fixtures of released tests import these five.
    "opkit._cli.manifests.installation": "opkit._generate.deployment_options.installation",
    "opkit._cli.manifests.manifests": "opkit._generate.manifests.manifests",
    "opkit._cli.manifests.opkit_source": "opkit._generate.image.opkit_source",
    "opkit._cli.manifests.usage": "opkit._generate.rbac.usage",
    "opkit._cli.manifests.wheel": "opkit._generate.image.wheel",
    "opkit._workqueue.backend": "opkit._sharedqueue.backend",  # in pickled queue entries
    "opkit._workqueue.backlog": "opkit._sharedqueue.backend",  # likewise
    "opkit._workqueue.backends.memory": "opkit._sharedqueue.backends.memory",  # in the fixtures of released tests
    "opkit.backlog": "opkit.shared_queue",
    "opkit.choices": "opkit._core.config.settings",
    "opkit.cli": "opkit._cli",  # the console script of an editable install
    "opkit.conditions": "opkit._core.api.conditions",
    "opkit.flow.queue": "opkit._workqueue.queue",
    "opkit.flow.requests": "opkit._workqueue.requests",
    "opkit.flow.workqueue.queue": "opkit._workqueue.queue",
    "opkit.flow.workqueue.requests": "opkit._workqueue.requests",
    "opkit.operator": "opkit._runtime.operator",
    "opkit.results": "opkit._core.reconcile.results",
    "opkit.retry": "opkit._core.reconcile.retry",
    "opkit.settings_group": "opkit._core.config.settings",
    "opkit.triggers": "opkit._core.reconcile.triggers",
}
EMPTY_PACKAGES = ("opkit._cli.manifests", "opkit._workqueue.backends", "opkit.flow", "opkit.flow.workqueue")

_QUEUE_ERRORS = {"BacklogError": "QueueBackendError", "BacklogUnavailable": "QueueBackendUnavailable"}

EXPORTS = {
    "opkit": {"CustomLead": "LeadershipHandle", "Scope": "Sharder"},
    "opkit.errors": _QUEUE_ERRORS,
    "opkit.observer": {"Refusal": "FilteredEvent"},
    "opkit.settings": {"PageSettings": "UISettings"},
    "opkit.shared_queue": {
        **_QUEUE_ERRORS,
        "Backlog": "QueueBackend",
        "End": "Completion",
        "Hold": "Claim",
        "Place": "EntryKey",
        "Taken": "ClaimResult",
        "moved": "shift_times",
        "returned": "after_expiry",
    },
    "opkit.testing": {"BacklogConformance": "QueueBackendConformance", "Town": "ReplicaGroup"},
}
"""The classes and functions of each module."""

MEMBERS = {
    "BackendSuite": {"make_backlog": "make_backend"},
    "ClaimResult": {"holds": "claims"},
    "Completion": {"hold": "claim", "again": "next_entry"},
    "Counts": {"held": "claimed"},
    "Entry": {"place": "key", "returns": "expirations"},
    "FakeEventInjector": {"hold": "pause"},
    "LeaderElectionMode": {"SCOPED": "SHARDED"},
    "LeaderElectionSettings": {"scope": "sharding", "warm": "cache_all_shards", "stall": "max_loop_block"},
    "Leadership": {
        "term": "fencing_token",
        "divided": "total_shards",
        "slots": "owned_shards",
        "taking": "pending_shards",
    },
    "Observer": {"on_refusal": "on_filtered"},
    "Operator": {
        "exchange": "_internals.queue_client",
        "meters": "_internals.counters",
        "room_of": "_internals.resource",
        "rooms": "_internals.resources",
    },
    "OperatorStatistics": {"listed": "synced", "streams": "watches"},
    "Pending": {"lane": "queue"},
    "QueueSettings": {"hold": "visibility_timeout"},
    "Records": {"refused": "filtered"},
    "Replica": {"leads": "is_leader"},
    "ReplicaGroup": {"check_served": "check_reconciled"},
    "Report": {"refused_by": "filtered_by"},
    "Request": {"listed": "low_priority", "afresh": "reset_backoff", "overtaken": "backoff_shortened"},
    "Settings": {"page": "ui"},
    "ShardLayout": {"slots": "count"},
    "Shards": {"slots": "count"},
    "Waiting": {"left": "expires_in"},
}
"""The attributes and methods of each class. The constructor of a dataclass accepts its fields too."""

KEYWORDS = {
    "Observer.on_filtered": {"refusal": "event"},
    "Operator.__init__": {"whereabouts": "pod_identity", "give_up": "on_stuck"},
    "disturb": {"town": "group", "most": "max_replicas"},
}
"""The parameters of each function."""

HANDLER_ARGUMENTS = {"term": "fencing_token"}

LOGGERS = {
    "opkit.backlog": "opkit.shared_queue",
    "opkit.doors": "opkit.http",
    "opkit.sieve": "opkit.filters",
    "opkit.stream": "opkit.watches",
}

COMMANDS = {"backlog": "queue"}

_RUN = {
    "namespace": "watch-namespace",
    "page": "ui",
    "page-name": "ui-name",
    "page-tls": "ui-tls",
    "page-token": "ui-token",
    "scoped": "sharded",
}
_INSTALLATION = {"namespace": "operator-namespace", "scoped": "sharded"}

OPTIONS = {
    "apiserver": {"kubeconfig": "write-kubeconfig"},
    "check": {"format": "output"},
    "dev": _RUN,
    "fence": {"mode": "leader-election", "scoped": "sharded"},
    "generate": {**_INSTALLATION, "format": "output"},
    "rbac-check": _INSTALLATION,
    "run": _RUN,
}
"""The long options of each command, without their dashes, and the choices of those options."""

JSON_FLAG = ("lease", "queue")
"""The commands in which `--json` means `-o json`."""

VARIABLES = {
    "OPKIT_RUN_APPLIED": "OPKIT_RUN_APPLY",
    "OPKIT_RUN_CLUSTERWIDE": "OPKIT_RUN_ALL_NAMESPACES",
    "OPKIT_RUN_MODE": "OPKIT_RUN_LEADER_ELECTION",
    "OPKIT_RUN_MODULES": "OPKIT_RUN_MODULE",
    "OPKIT_RUN_NAMESPACES": "OPKIT_RUN_WATCH_NAMESPACE",
    "OPKIT_RUN_PAGE": "OPKIT_RUN_UI",
    "OPKIT_RUN_PAGE_NAMES": "OPKIT_RUN_UI_NAME",
    "OPKIT_RUN_PAGE_TLS": "OPKIT_RUN_UI_TLS",
    "OPKIT_RUN_PAGE_TOKEN": "OPKIT_RUN_UI_TOKEN",
}
