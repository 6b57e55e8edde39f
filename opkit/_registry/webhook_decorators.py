"""Define the public decorators for admission and conversion webhooks."""

from collections.abc import Callable, Iterable
from typing import Any, Literal

from opkit._core.api.selector import AnyLabelSelector
from opkit._crd.objects import Object
from opkit._registry.declarations.declarations import ConvertDeclaration, MutateDeclaration, ValidateDeclaration
from opkit._registry.decorators import BodyFilter, ResourceNamePart, Seconds, declaring, recording_mistakes
from opkit._registry.registry import Registry


@recording_mistakes
def validate[F: Callable[..., Any]](
    *resource: ResourceNamePart,
    operations: Iterable[str] = ("create", "update"),
    subresource: str | None = None,
    name: str | None = None,
    on_failure: Literal["fail", "ignore"] = "fail",
    timeout: Seconds = 5,
    when: BodyFilter | None = None,
    label_selector: AnyLabelSelector | None = None,
    namespace_selector: AnyLabelSelector | None = None,
    all_namespaces: bool = False,
    match: Iterable[str] = (),
    dry_run_safe: bool = True,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """
    Register a validating admission webhook, which the API server calls before it stores a write.

    Raise `opkit.Denied` to reject the write. An object that fails validation against the function's types is rejected
    without a call.

    - `operations`: any of `"create"`, `"update"` and `"delete"`. Patches and applies are creates or updates.
    - `subresource`: check writes to this subresource, such as `"status"`, instead of the main resource.
    - `name`: the webhook's name, which users see in errors (default: `<function-name>.<resource>.<group>`).
    - `on_failure`: whether the write fails, or the webhook is ignored, if it is unreachable, times out or raises
      another exception.
    - `timeout`: how long the API server waits, in whole seconds from 1 to 30. The function gets 90 % of that.
    - `when`: a condition on the object, `(body)`. If it is false, the write is allowed without a call.
    - `label_selector`: the objects for which the API server calls the webhook. On an update, either the old or the
      new object must match. A request to `scale`, `eviction`, `binding` or `token` lacks the object's labels.
    - `namespace_selector`: the labels of the namespaces in which it does. It narrows the installation's namespaces:
      those after `--watch-namespace`, or without `--watch-namespace` or with a pattern, all but kube-system and, for
      the kinds that deploy an operator, its own namespace.
    - `all_namespaces`: also apply outside the installation's namespaces, including kube-system and the operator's own.
    - `match`: CEL expressions that must all be true for the API server to call the webhook (Kubernetes 1.28).
    - `dry_run_safe`: `False` declares that the function has side effects, which it skips if `dry_run` is true.
    - `registry`: the registry to use.

    ```python
    @opkit.validate("webapps.v1.example.com")
    def check_image(spec):
        if spec["image"].endswith(":latest"):
            raise opkit.Denied("spec.image must have a fixed tag")
    ```
    """
    return declaring(ValidateDeclaration, locals())


@recording_mistakes
def mutate[F: Callable[..., Any]](
    *resource: ResourceNamePart,
    operations: Iterable[str] = ("create", "update"),
    subresource: str | None = None,
    name: str | None = None,
    on_failure: Literal["fail", "ignore"] = "fail",
    timeout: Seconds = 5,
    when: BodyFilter | None = None,
    label_selector: AnyLabelSelector | None = None,
    namespace_selector: AnyLabelSelector | None = None,
    all_namespaces: bool = False,
    match: Iterable[str] = (),
    dry_run_safe: bool = True,
    again: bool = False,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """
    Register a mutating admission webhook, which changes an object through `patch` before it is validated and stored.

    The function must be idempotent: for an object that it has already changed, it must change nothing. It may also
    raise `opkit.Denied`.

    - `operations`: `"create"`, `"update"` or both.
    - `subresource`, `name`, `on_failure`, `timeout`, `when`, `label_selector`, `namespace_selector`,
      `all_namespaces`, `match`, `dry_run_safe`: as for `opkit.validate`.
    - `again`: call the function once more if a later webhook changes the object (`reinvocationPolicy: IfNeeded`).
    - `registry`: the registry to use.

    ```python
    @opkit.mutate("webapps.v1.example.com", operations=["create"])
    def record_creator(user, patch):
        patch.metadata.annotations["example.com/created-by"] = user.username
    ```
    """
    return declaring(MutateDeclaration, locals())


@recording_mistakes
def convert[F: Callable[..., Any]](
    *resource: ResourceNamePart,
    from_: str | type[Object] | None = None,
    to: str | type[Object] | None = None,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """
    Register a function that converts a custom object from one API version to another.

    Pass the name as `"plural.group"`, unless the versions are given as classes. Register one function for each
    direction; opkit chains them to reach further versions. The function must depend only on the object, and must accept
    one with missing fields, which server-side apply sends.

    It returns the converted body. opkit sets `apiVersion` and `kind`, and keeps the metadata, of which only labels and
    annotations may change. If the result has only those under `metadata`, they are merged, and `None` removes one. A
    result without a `status` key keeps the status.

    - `from_`, `to`: the versions, each a name or an `opkit.Object` subclass.
    - `registry`: the registry to use.

    ```python
    @opkit.convert("webapps.example.com", from_="v1alpha1", to="v1")
    def to_v1(body):
        if "size" in body.spec:
            body.spec["replicas"] = body.spec.pop("size")
        return body


    @opkit.convert("webapps.example.com", from_="v1", to="v1alpha1")
    def to_v1alpha1(body):
        if "replicas" in body.spec:
            body.spec["size"] = body.spec.pop("replicas")
        return body
    ```
    """
    return declaring(ConvertDeclaration, locals())
