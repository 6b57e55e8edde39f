"""Export the classes of the operator's settings, for type annotations."""

from opkit._aliases.modules import export_legacy_names
from opkit._core.config.settings import (
    ConflictStrategy,
    EventSettings,
    FinalizerSettings,
    LeaderElectionMode,
    LeaderElectionSettings,
    MetricsSettings,
    OnLeave,
    OnStuck,
    ParallelSettings,
    QueueSettings,
    QueueStrategy,
    ReconcileSettings,
    ReconcileStrategy,
    Role,
    Settings,
    ShutdownSettings,
    UISettings,
    WatchSettings,
    WatchStrategy,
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
    "ParallelSettings",
    "QueueSettings",
    "QueueStrategy",
    "ReconcileSettings",
    "ReconcileStrategy",
    "Retry",
    "Role",
    "Settings",
    "ShutdownSettings",
    "UISettings",
    "WatchSettings",
    "WatchStrategy",
]


export_legacy_names(__name__)
