"""
Patch the client libraries while a test's handlers run, so that they use the simulated cluster.

The patches replace the default credentials, so that loading them needs no cluster, and the transport, so that a client
that was created before the test does not reach the developer's cluster either.
"""

import contextlib
import functools
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from types import ModuleType
from typing import Any, NamedTuple

from opkit._registry.loader.import_hook import patching_modules
from opkit.testing._libraries.destination import SERVER, Destination, Process, delivering, no_connections
from opkit.testing._libraries.developer import KUBECONFIG, current_kubeconfig
from opkit.testing._requests.usage import Attributes
lazy from opkit.testing._libraries import asynchronous, kr8s_client
lazy from opkit.testing._libraries.blocking import pykube_send, redirected

_SIMULATED_KUBECONFIG = str(Path(__file__).with_name("kubeconfig.yaml"))

_MISSING = sentinel("_MISSING")


class _Default(NamedTuple):
    """Store the handlers' default instance of a library's class, and the test's at that time."""

    of_handlers: Any
    of_test: Any


class Redirect:
    """Redirect the clients of one test's handlers, and keep the library defaults that those handlers have set."""

    def __init__(self, takes_all: bool = False) -> None:
        self.takes_all = takes_all
        """Whether to also redirect clients that the handlers or the test have pointed at a server of their choice."""
        self.import_requests: dict[Attributes, str] = {}
        """The requests that the handlers have sent during their import, before their RBAC rules were known."""
        self._defaults: dict[type, _Default] = {}
        self._patches: _Patches | None = None

    def restart(self) -> None:
        self._defaults.clear()
        if self._patches is not None:
            self._patches.reset_defaults()

    @contextlib.contextmanager
    def temporary(self) -> Iterator[None]:
        """When the `with` block ends, restore the library defaults that the handlers had set before it."""
        before = dict(self._defaults)
        try:
            yield
        finally:
            self._defaults = before

    @contextlib.contextmanager
    def active(self, process: Callable[[], Process | None] | None = None) -> Iterator[None]:
        """Redirect clients during a `with` block. `process` returns the operator process whose code is running."""
        if self._patches is not None:
            yield
            return
        with contextlib.ExitStack() as stack:
            destination = Destination(self.takes_all, process or (lambda: None), import_requests=self.import_requests)
            stack.enter_context(delivering(destination))
            stack.callback(setattr, self, "_patches", None)
            self._patches = _Patches(stack, self.takes_all, self._defaults)
            yield


class _Patches:
    """Patch the environment and the libraries' modules until `stack` is closed."""

    def __init__(self, stack: contextlib.ExitStack, takes_all: bool, defaults: dict[type, _Default]) -> None:
        self._stack = stack
        self._takes_all = takes_all
        self._defaults = defaults
        self._initial: dict[tuple[type, str], Callable[[], Any]] = {}
        self._variable = os.environ.get("KUBECONFIG")
        self._replaces_credentials = self._replaces(current_kubeconfig())
        if self._replaces_credentials:
            stack.callback(_set_kubeconfig, self._variable)
            _set_kubeconfig(_SIMULATED_KUBECONFIG)
        stack.enter_context(patching_modules(_MODULES, lambda name, module: _MODULES[name](self, module)))

    def _replaces(self, kubeconfig: str) -> bool:
        """Return whether to replace a kubeconfig, which is kept only if the test has provided it."""
        if self._takes_all or os.path.expanduser(kubeconfig) == os.path.expanduser(KUBECONFIG):
            return True
        return not any(os.path.exists(os.path.expanduser(path)) for path in kubeconfig.split(os.pathsep))

    def _set(self, owner: Any, name: str, value: Any) -> None:
        before = vars(owner).get(name, _MISSING)
        setattr(owner, name, value)
        if before is _MISSING:
            self._stack.callback(delattr, owner, name)
        else:
            self._stack.callback(setattr, owner, name, before)

    def _wrap(self, module: ModuleType, owner: Any, name: str, wrap: Callable[[Any], Any]) -> None:
        """Replace a library's function with `wrap(function)`, unless the test has mocked it."""
        function = getattr(owner, name, None)
        if getattr(getattr(function, "__code__", None), "co_filename", "") == getattr(module, "__file__", None):
            self._set(owner, name, wrap(function))

    def _default(self, owner: Any, initial: Callable[[Any], Any], name: str = "_default") -> None:
        """Give the handlers their own default instance of a class. `initial` derives the first from the test's."""
        if not isinstance(owner, type) or name not in vars(owner):
            return
        before = vars(owner)[name]
        self._initial[owner, name] = functools.partial(initial, before)
        kept = self._defaults.get(owner)
        if kept is not None and (self._takes_all or kept.of_test is before):
            self._set(owner, name, kept.of_handlers)
        else:
            self._set(owner, name, initial(before))

        def keep() -> None:
            self._defaults[owner] = _Default(vars(owner)[name], before)

        self._stack.callback(keep)

    def reset_defaults(self) -> None:
        for (owner, name), initial in self._initial.items():
            setattr(owner, name, initial())

    def configuration(self, module: ModuleType) -> None:
        """Make a client without any setup use the simulated cluster."""

        def initial(before: Any) -> Any:
            return before if before is not None and not self._takes_all else module.Configuration(host=SERVER)

        self._default(getattr(module, "Configuration", None), initial)

    def api_client(self, module: ModuleType) -> None:
        self._default(getattr(module, "ApiClient", None), lambda before: None if self._takes_all else before)

    def kubeconfig(self, module: ModuleType) -> None:
        """Replace the default kubeconfig, whose path the library reads from the environment when it is imported."""
        name = "KUBE_CONFIG_DEFAULT_LOCATION"
        if (location := getattr(module, name, None)) == _SIMULATED_KUBECONFIG:
            setattr(module, name, location := self._variable or "~/.kube/config")
        if isinstance(location, str) and self._replaces(location):
            self._set(module, name, _SIMULATED_KUBECONFIG)

    def in_cluster(self, module: ModuleType) -> None:
        """Make `load_incluster_config` succeed with the simulated cluster, inside and outside a pod."""

        def load_and_set(_loader: Any, client_configuration: Any = None) -> None:
            if client_configuration is None:
                module.Configuration.set_default(module.Configuration(host=SERVER))
            else:
                client_configuration.host = SERVER

        if self._replaces_credentials:
            self._wrap(module, getattr(module, "InClusterConfigLoader", None), "load_and_set", lambda _: load_and_set)

    def blocking_transport(self, module: ModuleType) -> None:
        self._transport(module, redirected)

    def async_transport(self, module: ModuleType) -> None:
        def redirected(session: Any) -> Any:
            return asynchronous.redirected(session)

        self._transport(module, redirected)

    def _transport(self, module: ModuleType, redirected: Callable[[Any], Any]) -> None:
        """Wrap the connection pools of all clients, including those that exist already."""
        name = "pool_manager"

        def get(client: Any) -> Any:
            return redirected(vars(client).get(name))

        def set(client: Any, pools: Any) -> None:
            vars(client)[name] = pools

        if isinstance(owner := getattr(module, "RESTClientObject", None), type):
            self._set(owner, name, property(get, set))

    def websockets(self, module: ModuleType) -> None:
        def wrap(original: Any) -> Any:
            def create_websocket(configuration: Any, url: str, *arguments: Any, **options: Any) -> Any:
                no_connections(url)
                return original(configuration, url, *arguments, **options)

            return create_websocket

        self._wrap(module, module, "create_websocket", wrap)

    def pykube_config(self, module: ModuleType) -> None:
        """Make pykube's service account that of the simulated cluster. Its `from_file` reads the environment."""

        def from_service_account(cls: Any, /, path: Any = None, **options: Any) -> Any:
            return cls.from_file(_SIMULATED_KUBECONFIG, **options)

        if self._replaces_credentials:
            owner = getattr(module, "KubeConfig", None)
            self._wrap(module, owner, "from_service_account", lambda _: classmethod(from_service_account))

    def pykube_transport(self, module: ModuleType) -> None:
        self._wrap(module, getattr(module, "KubernetesHTTPAdapter", None), "send", pykube_send)

    def kr8s(self, module: ModuleType) -> None:
        if not hasattr(getattr(module, "_async_utils", None), "Portal"):
            return  # an old version, or the user's own module
        self._default(kr8s_client.api_class(), lambda _: kr8s_client.Cache(), "_instances")
        for owner, name, value in kr8s_client.replacements(module, _SIMULATED_KUBECONFIG):
            self._set(owner, name, value)


def _set_kubeconfig(value: str | None) -> None:
    if value is None:
        os.environ.pop("KUBECONFIG", None)
    else:
        os.environ["KUBECONFIG"] = value


_MODULES: dict[str, Callable[[_Patches, ModuleType], None]] = {
    "kr8s": _Patches.kr8s,
    "pykube.config": _Patches.pykube_config,
    "pykube.http": _Patches.pykube_transport,
    "kubernetes.stream.ws_client": _Patches.websockets,
}
for _package in ("kubernetes", "kubernetes.aio", "kubernetes_asyncio"):
    _MODULES |= {
        f"{_package}.client.configuration": _Patches.configuration,
        f"{_package}.client.api_client": _Patches.api_client,
        f"{_package}.client.rest": _Patches.blocking_transport
        if _package == "kubernetes"
        else _Patches.async_transport,
        f"{_package}.config": _Patches.kubeconfig,
        f"{_package}.config.kube_config": _Patches.kubeconfig,
        f"{_package}.config.incluster_config": _Patches.in_cluster,
    }
