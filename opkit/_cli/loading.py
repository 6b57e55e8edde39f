"""
Load handlers for a command that only inspects them, and keep their side effects out of its result.

Offline, their own API clients reach no cluster: whichever credentials a module loads, it gets placeholders, and each
request is refused.
"""

import collections
import contextlib
import os
import socket
import sys
import traceback
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from types import ModuleType
from typing import Any, NoReturn

import click

from opkit._cli.connection_options import changed_environment
from opkit._cli.output import owns_process, reserve_stdout
from opkit._files import reader
from opkit._registry.loader import load
from opkit._registry.loader.errors import LoadError, problem_of
from opkit._registry.loader.import_hook import patching_modules
from opkit._registry.registry import Registry

# Never closed, because the handlers' threads and exit functions outlive the command.
_until_exit = contextlib.ExitStack()


_KUBECONFIG = str(Path(__file__).with_name("offline.yaml"))
_HOST = "no-cluster.invalid"

# A module that catches the error and repeats a request this often is waiting for a cluster.
_MAX_ATTEMPTS = 5

_REFUSED = (
    "this command contacts no cluster, so the module can't send a request while it is imported; move the request into "
    "a startup handler"
)


def load_offline(paths: Sequence[str], modules: Sequence[str]) -> Registry:
    """Load the handlers, which can't reach a cluster from now on. Raises `LoadError`."""
    keep = _until_exit.enter_context if owns_process() else click.get_current_context().with_resource
    keep(_without_cluster())
    with _printing_to_stderr(), _reporting_requests():
        return load(paths, modules)


def load_online(paths: Sequence[str], modules: Sequence[str]) -> Registry:
    """
    Load the handlers for a command that contacts a cluster. Raises `LoadError`.

    Modules that fail are loaded again offline, because they may expect other credentials, such as those of a pod.
    """
    with _printing_to_stderr():
        try:
            return load(paths, modules)
        except LoadError:
            with contextlib.suppress(LoadError), _without_cluster(), _reporting_requests():
                return load(paths, modules)
            raise


@contextlib.contextmanager
def _printing_to_stderr() -> Iterator[None]:
    reserve_stdout()
    try:
        yield
    finally:
        # Their output must precede the command's own messages.
        with contextlib.suppress(AttributeError, OSError, ValueError):  # the handlers may have closed the stream
            sys.stdout.flush()


class NoCluster(Exception):
    """Refuse a request that a module sends while it is imported."""


class _StillNoCluster(BaseException):
    """End a retry loop, which catches every `Exception`."""


@contextlib.contextmanager
def _without_cluster() -> Iterator[None]:
    """Give client libraries placeholder credentials, and refuse their requests, during a `with` block."""
    with contextlib.ExitStack() as stack:
        _Patches(stack)
        yield


@contextlib.contextmanager
def _reporting_requests() -> Iterator[None]:
    """Raise a `LoadError` at a refused request if a module keeps repeating it, or fails while handling the refusal."""
    try:
        yield
    except _StillNoCluster as error:
        raise LoadError(problem_of(NoCluster(_REFUSED).with_traceback(error.__traceback__), "a module")) from error
    except LoadError as error:
        cause = error.__context__
        while cause is not None and not isinstance(cause, NoCluster):
            cause = cause.__context__
        if cause is None:
            raise
        raise LoadError(problem_of(cause, "a module")) from error


class _Patches:
    """Patch the environment and the libraries' modules until `stack` is closed."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self._stack = stack
        self._location = os.environ.get("KUBECONFIG", "~/.kube/config")
        self._attempts: collections.Counter[object] = collections.Counter()
        # These two steps cover other clients, and programs such as kubectl.
        stack.enter_context(changed_environment(KUBECONFIG=_KUBECONFIG))
        self._wrap(socket, "getaddrinfo", self._resolver)
        stack.enter_context(patching_modules(_MODULES, lambda name, module: _MODULES[name](self, module)))

    def _wrap(self, module: ModuleType, path: str, wrap: Callable[[Any], Any]) -> None:
        """Replace `name` or `Class.name` with `wrap(original)`, if this version of the library has it."""
        holder, _, name = path.rpartition(".")
        owner = getattr(module, holder, None) if holder else module
        if name in getattr(owner, "__dict__", ()):
            original = vars(owner)[name]
            setattr(owner, name, wrap(original))
            self._stack.callback(setattr, owner, name, original)

    def _set(self, module: ModuleType, path: str, value: Any) -> None:
        self._wrap(module, path, lambda _: value)

    def _refuse(self, module: ModuleType, path: str) -> None:
        self._set(module, path, lambda *arguments, **_: self._fail(*arguments))

    def _fail(self, *arguments: Any) -> NoReturn:
        # The call stack and the URL tell a retry from a loop over several objects.
        stack = tuple((frame.f_code, line) for frame, line in traceback.walk_stack(sys._getframe()))
        request = (stack, *(one if isinstance(one, str) else getattr(one, "url", None) for one in arguments))
        self._attempts[request] += 1
        raise (NoCluster if self._attempts[request] <= _MAX_ATTEMPTS else _StillNoCluster)(_REFUSED)

    def _resolver(self, original: Callable[..., Any]) -> Callable[..., Any]:
        def getaddrinfo(host: Any, *arguments: Any, **options: Any) -> Any:
            return self._fail() if host in (_HOST, _HOST.encode()) else original(host, *arguments, **options)

        return getaddrinfo

    def configuration(self, module: ModuleType) -> None:
        """Restore the library's default configuration afterwards."""
        self._wrap(module, "Configuration._default", lambda original: original)

    def kubeconfig(self, module: ModuleType) -> None:
        """Replace any kubeconfig and context, so that no file is needed and no exec plugin runs."""

        def merger(original: Any) -> Any:
            return lambda self, *_, **__: original(self, _KUBECONFIG)

        def loader(original: Any) -> Any:
            return lambda self, *_, **__: original(self, _placeholder())

        # The library reads the variable once, and must not keep the placeholder.
        if getattr(module, "KUBE_CONFIG_DEFAULT_LOCATION", None) == _KUBECONFIG:
            vars(module)["KUBE_CONFIG_DEFAULT_LOCATION"] = self._location
        self._wrap(module, "KubeConfigMerger.__init__", merger)
        self._wrap(module, "KubeConfigLoader.__init__", loader)

    def in_cluster(self, module: ModuleType) -> None:
        self._set(module, "InClusterConfigLoader.load_and_set", _nothing)

    def transport(self, module: ModuleType) -> None:
        self._refuse(module, "RESTClientObject.request")

    def websockets(self, module: ModuleType) -> None:
        self._refuse(module, "create_websocket")

    def discovery(self, module: ModuleType) -> None:
        """Let a `DynamicClient` be created, which would read the server's version and resources."""
        for name in ("LazyDiscoverer", "EagerDiscoverer"):
            self._set(module, f"{name}.__init__", _nothing)
            self._refuse(module, f"{name}.search")
        self._set(module, "Discoverer.version", property(self._fail))

    def pykube_config(self, module: ModuleType) -> None:
        for name in ("from_file", "from_service_account"):
            self._set(module, f"KubeConfig.{name}", classmethod(lambda cls, *_, **__: cls(_placeholder())))

    def pykube_transport(self, module: ModuleType) -> None:
        self._refuse(module, "KubernetesHTTPAdapter.send")  # which also runs the exec plugin

    def kr8s_credentials(self, module: ModuleType) -> None:
        async def reauthenticate(auth: Any) -> None:
            auth.server = f"http://{_HOST}"

        self._set(module, "KubeAuth.reauthenticate", reauthenticate)

    def kr8s_transport(self, module: ModuleType) -> None:
        async def check_version(_api: Any) -> None:
            """Skip the request that `kr8s.api()` itself sends."""

        self._set(module, "Api._check_version", check_version)
        self._refuse(module, "Api._create_session")


def _placeholder() -> Any:
    return reader.read_documents(_KUBECONFIG)[0]


def _nothing(*_: Any, **__: Any) -> None:
    """Replace a method that needs a cluster and has no result."""


_MODULES: dict[str, Callable[[_Patches, ModuleType], None]] = {
    "kubernetes.dynamic.discovery": _Patches.discovery,
    "kubernetes.stream.ws_client": _Patches.websockets,
    "pykube.config": _Patches.pykube_config,
    "pykube.http": _Patches.pykube_transport,
    "kr8s._auth": _Patches.kr8s_credentials,
    "kr8s._api": _Patches.kr8s_transport,
}
for _package in ("kubernetes", "kubernetes.aio", "kubernetes_asyncio"):
    _MODULES |= {
        f"{_package}.client.configuration": _Patches.configuration,
        f"{_package}.client.rest": _Patches.transport,
        f"{_package}.config.kube_config": _Patches.kubeconfig,
        f"{_package}.config.incluster_config": _Patches.in_cluster,
    }
