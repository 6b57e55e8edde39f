"""
Define the public decorators.

Each decorator records its arguments and source location, and returns the function or class. Invalid arguments raise
nothing here: the compiler reports all problems together.
"""

import datetime
import functools
import inspect
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from typing import Any
lazy import difflib

from opkit._core.api.selector import AnyLabelSelector
from opkit._core.api.watch import Watch
from opkit._core.config.settings import ReconcileStrategy
from opkit._core.reconcile.retry import Retry
from opkit._crd.objects import Object, ResourceClass, bind_resource
from opkit._registry.declarations.declarations import (
    FROM_SETTINGS,
    Activity,
    ActivityDeclaration,
    ClassDeclaration,
    Declaration,
    DeleteDeclaration,
    FilterDeclaration,
    FinalizerDeclaration,
    FromSettings,
    Mistake,
    PermissionDeclaration,
    PollDeclaration,
    ReconcileDeclaration,
    ReferenceDeclaration,
    SecondaryDeclaration,
    SourceLocation,
    TaskDeclaration,
    calling_frame,
    local_names,
)
from opkit._registry.predicates.expressions import Filter, FilterKind
from opkit._registry.registry import Registry, default_registry
lazy from opkit._crd.columns import Column, Scale

Seconds = float | datetime.timedelta
ResourceNamePart = str | ResourceClass
"""
A group, version or resource name passed to a decorator. An `opkit.Object` subclass, or a model class of the
`kubernetes` client, stands for all three.
"""
ResourceName = ResourceNamePart | tuple[str, ...]
"""A resource in a decorator option: a name such as `"deployments.apps"`, a tuple of its parts, or a class."""

# A function may annotate its bodies with `opkit.Body` or with any models.
BodyFilter = Filter | Callable[[Any], object]
UpdateFilter = Filter | Callable[[Any, Any], object]
DeleteFilter = Filter | Callable[[Any], object] | Callable[[Any, bool], object]


# Options of kopf's decorators, with their opkit equivalents.
_KNOWN_ELSEWHERE = {
    "labels": "label_selector=",
    "annotations": "the option generic=, with a filter function that checks the annotations",
    "field": "the option on_update=, with a filter function that compares the field",
    "retries": "retry=opkit.Retry(attempts=...)",
    "backoff": "retry=opkit.Retry(initial=...)",
    "errors": "opkit.PermanentError for errors that should not be retried",
    "id": "controller=",
    "optional": "@opkit.delete, or @opkit.finalizer for a cleanup that must succeed",
    "group": "positional arguments, as in ('example.com', 'v1', 'webapps')",
    "version": "positional arguments, as in ('example.com', 'v1', 'webapps')",
    "plural": "positional arguments, as in ('example.com', 'v1', 'webapps')",
    "kind": "positional arguments, as in ('example.com', 'v1', 'WebApp')",
}

_KOPF_WEBHOOK_OPTIONS = {
    "id": "name=",
    "ignore_failures": 'on_failure="ignore"',
    "side_effects": "dry_run_safe=False",
    **dict.fromkeys(("annotations", "field", "value"), "when=, with a function that checks the object"),
}

# Example arguments for decorators that do not name a reconciled resource.
_EXAMPLES = {
    "rbac": "('secrets', verbs=['get'])",
    "references": "('secrets', of='webapps')",
    "convert": "('example.com', 'webapps', from_='v1alpha1', to='v1')",
}


def recording_mistakes[**P, R](decorator: Callable[P, R]) -> Callable[P, R]:
    """Wrap a decorator so that an invalid call is recorded as a problem instead of failing the import."""
    # `inspect.signature` would evaluate the annotations, and so import pydantic.
    code = decorator.__code__
    options = list(code.co_varnames[code.co_argcount : code.co_argcount + code.co_kwonlyargcount])
    takes_resource = bool(code.co_argcount or code.co_flags & inspect.CO_VARARGS)
    example = _EXAMPLES.get(decorator.__name__, "('example.com', 'v1', 'webapps')" if takes_resource else "()")
    takes_classes = takes_resource and decorator.__name__ != "resource"  # @opkit.resource decorates a class

    @functools.wraps(decorator)
    def call(*args: Any, **kwargs: Any) -> Any:
        registry = registry_of(kwargs.get("registry"))
        # Without parentheses, the decorator receives the function itself.
        if len(args) == 1 and not kwargs and callable(args[0]) and not (takes_classes and isinstance(args[0], type)):
            _mistake(registry, f"@opkit.{decorator.__name__} needs parentheses: @opkit.{decorator.__name__}{example}")
            return args[0]
        if args and not takes_resource:
            _mistake(registry, f"@opkit.{decorator.__name__} takes only keyword arguments, not {args[0]!r}")
            args = ()
        for name in [name for name in kwargs if name not in options]:
            _mistake(registry, _unknown_option(decorator.__name__, name, options))
            # Keep the declaration, so that its finalizers and filters do not report a missing handler.
            del kwargs[name]
        return decorator(*args, **{**kwargs, "registry": registry})

    return call


@recording_mistakes
def reconcile[F: Callable[..., Any]](
    *resource: ResourceNamePart | Watch,
    controller: str | None = None,
    label_selector: AnyLabelSelector | None = None,
    field_selector: str | Mapping[str, str] | None = None,
    on_add: BodyFilter | None = None,
    on_update: UpdateFilter | None = None,
    on_delete: DeleteFilter | None = None,
    generic: BodyFilter | None = None,
    when: BodyFilter | None = None,
    terminating: bool = False,
    default_filters: bool = True,
    strategy: ReconcileStrategy | None = None,
    owns: Iterable[ResourceName | type | Watch] | Watch = (),  # mypy infers `list[type]` for several models
    cross_namespace: bool = False,
    retry: Retry | None = None,
    timeout: Seconds | FromSettings | None = FROM_SETTINGS,
    resync: Seconds | FromSettings | None = FROM_SETTINGS,
    min_interval: Seconds | None = None,
    on_invalid: Callable[..., Any] | None = None,
    health: bool = False,
    error_condition: str | None = None,
    throttle_key: Callable[[Any], Hashable] | None = None,
    external_fields: str | Sequence[str] | None = None,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """
    Register a reconcile handler, which moves an object toward its desired state.

    Each reconcile handler defines one controller. Options that you omit come from the settings.

    - `controller`: the controller's name, unique within the resource (default: the function's name).
    - `label_selector`, `field_selector`: the objects to reconcile, in Kubernetes syntax. To use both, or to cache only
      metadata, name the resource with `opkit.watch(...)`.
    - `on_add`: a filter for additions, `(body)`. This and the next three apply in addition to the filters declared for
      the resource.
    - `on_update`: a filter for updates, `(new, old)`.
    - `on_delete`: a filter for deletions, `(body)` or `(body, final_state_unknown)`.
    - `generic`: a filter for events of any kind, `(body)`.
    - `when`: a condition on the object, checked before every reconcile regardless of its trigger. While it is false,
      only finalizers are called; a change that makes it true triggers a reconcile. An exception fails the reconcile
      without calling the handler.
    - `terminating`: whether to call the handler also while the object is being deleted. This adds no finalizer, so the
      object can disappear before or during the call.
    - `default_filters`: `False` disables the default filters, so that only your own filters apply to updates.
    - `strategy`: which updates the default filters accept.
    - `owns`: secondary resources with owner references to this one. Their events reconcile the owner. Each is a
      resource name, a class such as `V1Secret`, or an `opkit.watch(...)`. `"*"` stands for any other kind of
      child that `cluster` writes.
    - `cross_namespace`: whether `cluster.sync` may write children in other namespaces, and cluster-scoped ones. A
      finalizer deletes them with their owner. An object there that opkit did not create is never changed.
    - `retry`: the retry policy for failed reconciles.
    - `timeout`: the time limit for one reconcile, in seconds; `None` means no limit.
    - `resync`: seconds after the last reconcile until an unchanged object is reconciled again; `None` disables resync.
    - `min_interval`: the least number of seconds between the starts of an object's reconciles. Triggers in between are
      merged. A deletion does not wait. This can't be combined with a shared queue.
    - `on_invalid`: a handler to call instead when the object fails validation against the function's types. It can take
      the argument `errors`.
    - `health`: whether to report the object's health to Helm, Flux and `kubectl wait`. The handler sets the condition
      `Ready` in each run, and opkit maintains `status.observedGeneration`, the condition `Stalled` and the errors in
      `Ready`. A new generation then triggers a reconcile even if an update filter rejects it.
    - `error_condition`: the type of a status condition, such as `"Ready"`, to set to False when a reconcile fails or
      the spec is invalid. The next success removes the error.
    - `throttle_key`: a function of the body that returns a key, such as an account. `opkit.Throttled` then delays only
      the objects with the same key.
    - `external_fields`: the status fields that hold IDs from `external`, which a model's default must not erase.
    - `registry`: the registry to use, for programs with more than one operator.

    ```python
    @opkit.reconcile("webapps.v1.example.com", label_selector="tier=frontend")
    async def reconcile(spec, patch):
        patch.status["url"] = f"https://{spec['host']}"
    ```
    """
    return declaring(ReconcileDeclaration, locals())


@recording_mistakes
def delete[F: Callable[..., Any]](
    *resource: ResourceNamePart | Watch, controller: str | None = None, registry: Registry | None = None
) -> Callable[[F], F]:
    """
    Register a handler that is called after an object is deleted, on a best-effort basis.

    Deletions that happen while the operator is down are missed. For cleanup that must happen, use a finalizer.

    - `controller`: the controller that this handler belongs to, if the resource has several.
    - `registry`: the registry to use.

    ```python
    @opkit.delete("webapps.v1.example.com")
    def log_deletion(name, reason, logger):
        logger.info("%s is gone (%s)", name, reason)
    ```
    """
    return declaring(DeleteDeclaration, locals())


@recording_mistakes
def finalizer[F: Callable[..., Any]](
    *resource: ResourceNamePart | Watch,
    name: str | None = None,
    when: BodyFilter | None = None,
    order: int = 0,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """
    Register a finalizer: a cleanup handler that must succeed before an object can be deleted.

    To wait for something, return `opkit.success(requeue_after=...)`. The finalizer then stays and is called again.

    - `name`: the finalizer's name, as in `example.com/remove-route`, which no other operator may use. Only tests and
      the embedded API server have a default: `<group>/<function-name>`, except for the core group.
    - `when`: a condition that decides only whether the finalizer is added. An object that has the finalizer is cleaned
      up even if the condition has become false, so check a "Retain" policy in the handler, as below. If it raises an
      exception for an object without the finalizer, the run fails, and no handler is called.
    - `order`: finalizers are called in ascending order, and in declaration order if the numbers are equal.
    - `registry`: the registry to use.

    ```python
    @opkit.finalizer("webapps.v1.example.com", name="example.com/remove-route")
    async def remove_route(name, spec, cluster):
        if spec.get("deletionPolicy") == "Retain":
            return
        # A finalizer can be called twice, so the ConfigMap may be gone.
        await cluster.delete("configmaps", f"route-{name}", namespace="gateway", missing_ok=True)
    ```
    """
    return declaring(FinalizerDeclaration, locals())


@recording_mistakes
def secondary[F: Callable[..., Any]](
    *resource: ResourceNamePart | Watch,
    of: ResourceName | Watch | None = None,
    on_add: BodyFilter | None = None,
    on_update: UpdateFilter | None = None,
    on_delete: DeleteFilter | None = None,
    generic: BodyFilter | None = None,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """
    Register a function that maps a secondary object to the primary objects that depend on it.

    Pass the secondary resource, or an `opkit.watch(...)` of it. The function returns a name (in the secondary object's
    namespace), a `(namespace, name)` pair, or an iterable of these.

    - `of`: the primary resource.
    - `on_add`: a filter for additions, `(body)`. There are no default filters.
    - `on_update`: a filter for updates, `(new, old)`.
    - `on_delete`: a filter for deletions, `(body)` or `(body, final_state_unknown)`.
    - `generic`: a filter for events of any kind, `(body)`.
    - `registry`: the registry to use.

    ```python
    @opkit.secondary("configmaps", of="webapps")
    def webapps_using(labels):
        return [labels["example.com/webapp"]] if "example.com/webapp" in labels else []
    ```
    """
    return declaring(SecondaryDeclaration, locals())


@recording_mistakes
def references[F: Callable[..., Any]](
    *resource: ResourceNamePart | Watch,
    of: ResourceName | Watch | None = None,
    protect: bool = False,
    namespace_selectors: bool = False,
    cross_namespace: bool = False,
    on_add: BodyFilter | None = None,
    on_update: UpdateFilter | None = None,
    on_delete: DeleteFilter | None = None,
    generic: BodyFilter | None = None,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """
    Register a function that returns the objects that a primary object refers to, by name or by label selector.

    Creating, changing or deleting such an object reconciles the primary objects that refer to it, and `secondary()`
    includes it. Pass the referenced resource, or an `opkit.watch(...)` of it.

    The function takes the primary object's `body` or `spec`, and must depend on nothing else. It returns a name (in the
    primary object's namespace), a `(namespace, name)` pair, an `opkit.select(...)`, an iterable of these, or `None`.

    With `"*"` as the resource, it returns object references of any kind: mappings or models with `apiVersion`, `kind`,
    `name` and optionally `namespace`. One without `apiVersion`, `apiGroup` or `group` is to the core group.

    - `of`: the primary resource, or a resource that it refers to. The references then form a chain.
    - `protect`: whether a finalizer keeps each named object from being deleted while any object refers to it. The
      function must then return only names.
    - `namespace_selectors`: whether the function may use `opkit.select(..., namespace_selector=)`. The operator then
      watches the metadata of all Namespaces, which needs a ClusterRole.
    - `cross_namespace`: with `"*"`, whether a namespaced object may refer to another namespace. Whoever writes the
      reference can then have the operator read any watched namespace. A named resource always allows that.
    - `on_add`: a filter for additions, `(body)`, and for objects that start to match. There are no default filters.
    - `on_update`: a filter for updates, `(new, old)`.
    - `on_delete`: a filter for deletions, `(body)` or `(body, final_state_unknown)`, and for objects that stop
      matching.
    - `generic`: a filter for events of any kind, `(body)`.
    - `registry`: the registry to use.

    ```python
    @opkit.references("secrets", of="webapps")
    def tls_secret(spec):
        return spec.get("tlsSecretName")
    ```
    """
    return declaring(ReferenceDeclaration, locals())


@recording_mistakes
def poll[F: Callable[..., Any]](
    *,
    of: ResourceName | Watch | None = None,
    interval: Seconds | None = None,
    each: bool = False,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """
    Register a function that polls external state. Objects whose polled value changes are reconciled.

    The function returns a mapping from primary objects (a name or a `(namespace, name)` pair) to values.

    - `of`: the primary resource.
    - `interval`: seconds between calls.
    - `each`: if true, the function is called for each object and returns that object's value.
    - `registry`: the registry to use.

    ```python
    import socket


    @opkit.poll(of="webapps", interval=60, each=True)
    def address(spec):
        return socket.gethostbyname(spec["host"])
    ```
    """
    return declaring(PollDeclaration, locals())


@recording_mistakes
def task[F: Callable[..., Any]](*, registry: Registry | None = None) -> Callable[[F], F]:
    """
    Register a function that runs for as long as this replica leads, such as the consumer of a message queue.

    It starts once the caches are synced, and restarts with backoff after an exception. If it returns, it is done until
    this replica becomes the leader again. An async task is cancelled, and a plain one must return when `stopping` is
    set.

    - `registry`: the registry to use.

    ```python
    @opkit.task()
    async def consume(memo, trigger: opkit.TaskTrigger):
        async for message in memo.subscription:
            trigger("webapps", message.name, message.namespace)
    ```
    """
    return declaring(TaskDeclaration, locals())


@recording_mistakes
def startup[F: Callable[..., Any]](*, registry: Registry | None = None) -> Callable[[F], F]:
    """
    Register a handler that is called once at startup, before any object is reconciled.

    The handler may change `settings`, which are frozen afterwards, and put clients into `memo`. It may be async.
    A `TemporaryError` is retried, and any other exception ends the operator.

    - `registry`: the registry to use.

    ```python
    @opkit.startup()
    def configure(settings):
        settings.parallel.limit = 20
    ```
    """
    return declaring(ActivityDeclaration, locals(), activity=Activity.STARTUP)


@recording_mistakes
def shutdown[F: Callable[..., Any]](*, registry: Registry | None = None) -> Callable[[F], F]:
    """
    Register a handler that is called once at shutdown, after reconciling has stopped.

    - `registry`: the registry to use.

    ```python
    @opkit.shutdown()
    async def close_session(memo):
        await memo.session.close()
    ```
    """
    return declaring(ActivityDeclaration, locals(), activity=Activity.SHUTDOWN)


@recording_mistakes
def login[F: Callable[..., Any]](*, registry: Registry | None = None) -> Callable[[F], F]:
    """
    Register a handler that returns cluster credentials, as in kopf. It replaces the built-in authentication.

    The handler is not called with `--kubeconfig`, `--context` or `--embedded`, or by `opkit dev` without `--cluster`.

    - `registry`: the registry to use.

    ```python
    import os


    @opkit.login()
    def login():
        import kopf

        return kopf.ConnectionInfo(server=os.environ["API_URL"], token=os.environ["API_TOKEN"])
    ```
    """
    return declaring(ActivityDeclaration, locals(), activity=Activity.LOGIN)


@recording_mistakes
def probe[F: Callable[..., Any]](*, id: str | None = None, registry: Registry | None = None) -> Callable[[F], F]:
    """
    Register a handler whose result is included in the response of the liveness endpoint.

    - `id`: the key of the result (default: the function's name).
    - `registry`: the registry to use.

    ```python
    @opkit.probe(id="version")
    def version():
        return "1.4.2"
    ```
    """
    return declaring(ActivityDeclaration, locals(), activity=Activity.PROBE)


@recording_mistakes
def rbac[F: Callable[..., Any]](
    *resource: ResourceNamePart,
    verbs: Iterable[str] = (),
    group: str = "",
    names: Iterable[str] | None = None,
    namespace: str | None = None,
    registry: Registry | None = None,
) -> Callable[[F], F]:
    """
    Declare an RBAC permission that handlers need, for `opkit generate rbac`.

    Pass the plural of a resource with its API group, optionally with a subresource, or a class such as `V1Secret`.
    Without a group, it is a core resource. Call this on its own or use it as a decorator, which leaves the handler
    unchanged. Permissions for reconciled, owned and watched resources are added automatically.

    - `verbs`: the verbs to allow, as in `["get", "list"]`.
    - `group`: the API group, if the name does not include it.
    - `names`: restrict the permission to objects with these names.
    - `namespace`: restrict the permission to this namespace (default: all that the operator watches).
    - `registry`: the registry to use.

    ```python
    opkit.rbac("deployments.apps/scale", verbs=["patch"])
    opkit.rbac("secrets", verbs=["get"], names=["registry-token"], namespace="shop")
    ```
    """
    options = {"resource": resource, "verbs": verbs, "group": group, "names": names, "namespace": namespace}
    registry_of(registry).add(PermissionDeclaration(function=None, place=SourceLocation.of_caller(), options=options))
    return lambda function: function


def use_defaults(version: str, registry: Registry | None = None) -> None:
    """
    Do nothing, because all operators have the same defaults. You can remove the call.

    ```python
    opkit.use_defaults("0.4")
    ```
    """


def event_filter[F: Callable[..., Any]](kind: FilterKind) -> Callable[..., Callable[[F], F]]:
    """Build the decorator `opkit.filter.add`, `.update`, `.delete` or `.generic`."""

    def declare(
        *resource: ResourceNamePart, controller: str | None = None, registry: Registry | None = None
    ) -> Callable[[F], F]:
        return declaring(FilterDeclaration, locals(), kind=kind)

    declare.__name__ = f"filter.{kind}"
    return recording_mistakes(declare)


def declaring[F: Callable[..., Any]](form: type[Declaration], given: dict[str, Any], **fixed: Any) -> Callable[[F], F]:
    """
    Return a decorator that adds the decorated function to the registry, as a `Declaration` of the class `form`.

    `given` is the public decorator's `locals()`, so that each option is listed only in its signature.
    """
    # Inside `decorate`, the stack would point at the function's line instead of the decorator's.
    place, local = SourceLocation.of_caller(), local_names(calling_frame())
    registry = given["registry"]
    words = {"resource": given["resource"]} if "resource" in given else {}
    options = {name: value for name, value in given.items() if name not in ("resource", "registry", *fixed)}

    def decorate(function: F) -> F:
        registry_of(registry).add(form(function=function, place=place, options=options, local=local, **words, **fixed))
        return function

    return decorate


def registry_of(given: Any) -> Registry:
    if given is None or isinstance(given, Registry):
        return default_registry() if given is None else given
    _mistake(default_registry(), f"registry= must be an opkit.Registry(), not {given!r}")
    return default_registry()


def _mistake(registry: Registry, message: str) -> None:
    registry.add_mistake(Mistake(message=message, place=SourceLocation.of_caller()))


def _unknown_option(decorator: str, name: str, options: list[str]) -> str:
    message = f"@opkit.{decorator} has no option {name!r}"
    close = difflib.get_close_matches(name, options, n=1)
    if decorator in ("reconcile", "secondary", "references") and name in (
        "label_selector",
        "field_selector",
        "metadata_only",
    ):
        return f"{message}; pass it to opkit.watch, as in @opkit.{decorator}(opkit.watch('secrets', {name}=...), ...)"
    if decorator in ("validate", "mutate") and name in _KOPF_WEBHOOK_OPTIONS:
        return f"{message}; you may be looking for {_KOPF_WEBHOOK_OPTIONS[name]}"
    if name in _KNOWN_ELSEWHERE:
        return f"{message}; you may be looking for {_KNOWN_ELSEWHERE[name]}"
    if close:
        return f"{message}; did you mean {close[0]!r}?"
    return f"{message}; the options are: {', '.join(options)}"


@recording_mistakes
def resource[T: type[Object]](
    *resource: str,
    crd: bool | None = None,
    kind: str | None = None,
    singular: str | None = None,
    short_names: Iterable[str] = (),
    categories: Iterable[str] = (),
    namespaced: bool = True,
    columns: Iterable[Column] = (),
    scale: Scale | None = None,
    served: bool = True,
    storage: bool = True,
    deprecated: str | bool | None = None,
    selectable: Iterable[str] = (),
    registry: Registry | None = None,
) -> Callable[[T], T]:
    """
    Declare the class of a custom resource. opkit generates its CRD, unless you pass `crd=False`.

    Pass its name as `"plural.version.group"`, and decorate a subclass of `opkit.Object`.

    - `crd`: whether this operator defines the kind. Pass `False` for another project's kind; the class then needs only
      the fields that you use. Without it, a kind that may be another project's is a registration error.
    - `kind`: the kind (default: the class's name).
    - `singular`: the singular name (default: the kind in lower case).
    - `short_names`: short names for kubectl, as in `["wa"]`.
    - `categories`: the kubectl categories that include the resource, as in `["all"]`.
    - `namespaced`: whether the resource is namespaced.
    - `columns`: printer columns for `kubectl get`, each an `opkit.column(...)`. An Age column is appended.
    - `scale`: an `opkit.scale(...)`, which enables the scale subresource.
    - `served`: whether the API server serves this version.
    - `storage`: whether this is the storage version. Exactly one version must be.
    - `deprecated`: the deprecation warning for this version, or `True` for the default warning.
    - `selectable`: field paths that field selectors may use, as in `[".spec.image"]` (Kubernetes 1.31).
    - `registry`: the registry to use, for programs with more than one operator.

    ```python
    import pydantic


    class WebAppSpec(pydantic.BaseModel):
        image: str
        replicas: int = 1


    @opkit.resource("webapps.v1.example.com", short_names=["wa"])
    class WebApp(opkit.Object):
        spec: WebAppSpec
    ```
    """
    place, frame = SourceLocation.of_caller(), calling_frame()
    scope = frame.f_globals, local_names(frame)
    words = resource
    options = {
        "crd": crd,
        "kind": kind,
        "singular": singular,
        "short_names": short_names,
        "categories": categories,
        "namespaced": namespaced,
        "columns": columns,
        "scale": scale,
        "served": served,
        "storage": storage,
        "deprecated": deprecated,
        "selectable": selectable,
    }

    def decorate(cls: T) -> T:
        declaration = ClassDeclaration(function=cls, place=place, options=options, resource=words)
        registry_of(registry).add(declaration)
        if isinstance(cls, type) and issubclass(cls, Object):
            bind_resource(cls, words, scope)
            # Any registry that refers to the class also needs its CRD.
            cls.__opkit_declaration__ = declaration
        return cls

    return decorate
