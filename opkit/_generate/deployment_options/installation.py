"""Store the names and options with which an operator is installed in a cluster."""

import dataclasses
import enum
import hashlib
import posixpath
import re
from collections.abc import Mapping
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.config.settings import LeaderElectionMode
from opkit._generate.deployment_options.record import Option
from opkit._generate.deployment_options.table import LEASE_NAMESPACE, REVIEWED

# The maximum length of a Service's name.
_MAX_NAME = 63

# A colon before a slash introduces the registry's port, not a tag.
_IMAGE = re.compile(r"(?P<name>.*?)(:(?P<tag>[^:/@]+))?(@(?P<digest>.*))?", re.DOTALL)


class Certificates(enum.StrEnum):
    """Name the issuers of the webhooks' serving certificate."""

    AUTO = "auto"
    CERT_MANAGER = "cert-manager"


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Installation:
    """Describe how an operator is deployed: its name, namespace, image, watched namespaces and leader election."""

    name: str
    """The name of the Deployment and the ServiceAccount."""
    namespace: str
    """The namespace that the operator runs in."""
    image: str
    handlers: tuple[str, ...]
    """The `opkit run` arguments that locate the handlers in the image."""
    served: tuple[str, ...] = ()
    """The names or patterns of the watched namespaces; empty for all."""
    election: LeaderElectionMode = LeaderElectionMode.NONE
    is_election_default: bool = False
    """Whether the user has not asked for the leader election, so that an installed pod may not take part in it."""
    replica_count: int | None = None
    """The number of pods that the user chose."""
    disruption_budget: bool | None = None
    """Whether the user wants the PodDisruptionBudget among the other manifests, or `None` if they have not said."""
    lease: str | None = None
    metrics_tls: str | None = None
    """The path in the container at which the metrics certificate is mounted."""
    metrics_token: str | None = None
    """`kubernetes`, or the path in the container of the token for the metrics."""
    is_named: bool = False
    """Whether the user chose the operator's name."""
    is_namespace_named: bool = False
    """Whether the user chose the operator's namespace, in which case other workloads may share it."""
    webhook_certs: Certificates | None = None
    """The issuer of the webhooks' certificate, or `None` if the operator has no webhooks."""
    has_only_webhooks: bool = False
    """Whether the operator watches nothing, so that its replicas need no coordination."""
    options: Mapping[Option, Any] = dataclasses.field(default_factory=dict)
    """The values of the deployment options that have no field."""

    def value(self, option: Option) -> Any:
        """Return the value of a deployment option as the command line has it, or `None` if it is not set."""
        value = getattr(self, option.field) if option.field else self.options.get(option)
        return value.word if isinstance(value, LeaderElectionMode) else value

    def with_options(self, values: Mapping[Option, Any]) -> Installation:
        fields = {option.field: value for option, value in values.items() if option.field}
        fields["election"] = LeaderElectionMode(fields.get("election", self.election) or LeaderElectionMode.NONE)
        others = {option: value for option, value in values.items() if not option.field}
        return dataclasses.replace(self, **fields, options={**self.options, **others})

    def metadata(self, namespace: str | None) -> Raw:
        """Return the metadata for one of the operator's objects. `namespace` is `None` for a cluster-scoped one."""
        place = {} if namespace is None else {"namespace": namespace}
        return {"name": self.name, **place, "labels": {**self.selector, "app.kubernetes.io/managed-by": "opkit"}}

    @property
    def image_parts(self) -> tuple[str, str, str]:
        """Return the image's repository, tag and digest. The last two may be empty."""
        found = _IMAGE.fullmatch(self.image)
        assert found is not None  # the pattern matches any string
        return found["name"], found["tag"] or "", found["digest"] or ""

    @property
    def has_default_image(self) -> bool:
        return self.image == f"{self.name}:latest"

    @property
    def has_default_namespace(self) -> bool:
        """Return whether the operator runs in its default namespace, `NAME-system`."""
        return self.namespace == f"{self.name}-system"

    @property
    def role_name(self) -> str:
        """
        Return a cluster-wide unique name for the operator's roles and role bindings.

        Namespaced Roles need a unique name too, because several installations may each create a Role in the same
        namespace. The name is `NAME.NAMESPACE`, which is unambiguous because neither part can contain a dot. In the
        default namespace `NAME-system`, it is just `NAME`.
        """
        return self.name if self.has_default_namespace else f"{self.name}.{self.namespace}"

    @property
    def account_name(self) -> str:
        return self.name

    @property
    def selector(self) -> Raw:
        """Return the labels that select the operator's pods."""
        return {"app.kubernetes.io/name": self.name}

    @property
    def metrics_secret(self) -> str:
        """Return the name of the Secret with the metrics certificate. The user creates it, e.g. with cert-manager."""
        return f"{self.name}-metrics-tls"

    @property
    def reviews_metrics_tokens(self) -> bool:
        """Return whether the API server decides who may read the metrics."""
        return self.metrics_token == REVIEWED

    @property
    def metrics_token_file(self) -> tuple[str, str] | None:
        """Return the directory and the name of the mounted token for the metrics, if there is one."""
        return posixpath.split(self.metrics_token) if self.metrics_token and not self.reviews_metrics_tokens else None

    @property
    def metrics_token_secret(self) -> str:
        """Return the name of the Secret with the token that Prometheus sends: a generated one, or the user's."""
        return f"{self.name}-metrics-reader" if self.reviews_metrics_tokens else f"{self.name}-metrics-token"

    @property
    def webhook_name(self) -> str:
        """
        Return the name of the webhooks' Service and configurations, and of the Secret that `auto` creates.

        The configurations are cluster-scoped, so the name includes the namespace unless that is `NAME-system`.
        """
        start = self.name if self.has_default_namespace else f"{self.name}-{self.namespace}"
        if len(name := f"{start}-webhook") <= _MAX_NAME:
            return name
        end = f"-{hashlib.sha256(self.role_name.encode()).hexdigest()[:8]}-webhook"
        return start[: _MAX_NAME - len(end)] + end

    @property
    def webhook_tls_secret(self) -> str:
        """Return the name of the Secret into which cert-manager writes the webhooks' certificate."""
        return f"{self.webhook_name}-tls"

    @property
    def replicas(self) -> int:
        """Return the number of pods: by default two if they can run at once, and otherwise one."""
        return self.replica_count or (2 if self.allows_several_pods else 1)

    @property
    def allows_several_pods(self) -> bool:
        """Return whether several pods can run at once without reconciling the same object."""
        return (self.is_elected and not self.is_election_default) or self.has_only_webhooks

    @property
    def is_in_kube_system(self) -> bool:
        return self.namespace == "kube-system"

    @property
    def metrics_service(self) -> str:
        return self.name

    @property
    def is_elected(self) -> bool:
        return self.election is not LeaderElectionMode.NONE

    @property
    def effective_lease_namespace(self) -> str:
        return self.value(LEASE_NAMESPACE) or self.namespace

    @property
    def has_patterns(self) -> bool:
        """Return whether a watched namespace is a pattern such as `team-*`, which requires watching Namespaces."""
        return any(mark in name for name in self.served for mark in "*?!,[")

    @property
    def listed_namespaces(self) -> tuple[str, ...]:
        """Return the names of the watched namespaces; empty for all, or if there is a pattern."""
        return () if self.has_patterns else tuple(sorted(set(self.served)))

    @property
    def role_scopes(self) -> tuple[str | None, ...]:
        """Return the namespaces in which the operator needs RBAC permissions; `None` means cluster-wide."""
        return self.listed_namespaces or (None,)
