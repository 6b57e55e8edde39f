"""Export the classes of the operator's settings, for type annotations."""

from opkit._core.config.choices import (
    ConflictStrategy,
    LeaderElectionMode,
    OnLeave,
    OnStuck,
    QueueStrategy,
    ReconcileStrategy,
    Role,
    WatchStrategy,
)
from opkit._core.config.settings import (
    EventSettings,
    FinalizerSettings,
    LeaderElectionSettings,
    MetricsSettings,
    PageSettings,
    ParallelSettings,
    QueueSettings,
    ReconcileSettings,
    Settings,
    ShutdownSettings,
    WatchSettings,
)
from opkit._core.reconcile.retry import Retry

__all__ = [
    "ConflictStrategy",
    "EventSettings",
    "FinalizerSettings",
    "LeaderElectionMode",
    "LeaderElectionSettings",
    "MetricsSettings",
    "OnLeave",
    "OnStuck",
    "PageSettings",
    "ParallelSettings",
    "QueueSettings",
    "QueueStrategy",
    "ReconcileSettings",
    "ReconcileStrategy",
    "Retry",
    "Role",
    "Settings",
    "ShutdownSettings",
    "WatchSettings",
    "WatchStrategy",
]
