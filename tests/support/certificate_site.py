"""Run the replicas of `--webhook-certs auto` against a simulated API server, in virtual time."""

import collections
import datetime
import random

import opkit
from opkit import Resource
from opkit._core.timing.clock import LoopClock
from opkit._endpoints.webhooks import pki, rotation
from opkit._endpoints.webhooks.bundles import Service, targets
from opkit._registry.plan import webhook_manifests
from tests.support.internals import ClusterStore, SimulatedCluster, VirtualLoop, permissive_crd

SERVICE = Service("default", "hook")
SECRETS = Resource("", "v1", "secrets", "Secret")
WIDGETS = Resource("example.com", "v1", "widgets", "Widget")
START = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)

# The seconds for which the API server keeps using an outdated bundle.
LAG = 20


def make_plan():
    registry = opkit.Registry()

    def handler(body): ...

    opkit.mutate(*WIDGETS, name="mutate.example.com", registry=registry)(handler)
    opkit.validate(*WIDGETS, name="validate.example.com", registry=registry)(handler)
    opkit.convert("example.com", "widgets", from_="v1", to="v2", registry=registry)(handler)
    opkit.convert("example.com", "widgets", from_="v2", to="v1", registry=registry)(handler)
    return registry.compile()


def client_config(path, namespace="default"):
    return {"service": {"namespace": namespace, "name": "hook", "path": path}}


class SkewedClock(LoopClock):
    def __init__(self, site, days):
        super().__init__(site.loop)
        self._site, self._skew = site, datetime.timedelta(days=days)

    def wall(self):
        return self._site.now + self._skew


class Site:
    """Run replicas against a simulated API server. `now` is the date, which only tests move."""

    def __init__(self, seed=0):
        self.loop, self.now, self.plan = VirtualLoop(seed), START, make_plan()
        self.cluster = SimulatedCluster(ClusterStore(lambda: START, random.Random(0)))
        self.targets = self.mutating, self.validating, self.crd = targets(self.plan, SERVICE)
        self.serving, self.tasks = [], []
        self._history = collections.deque(maxlen=LAG)

    def call(self, coroutine):
        task = self.loop.create_task(coroutine)
        self.loop.run_now()
        return task.result()

    def manifests(self):
        crd = permissive_crd("widgets", "Widget", "example.com")
        crd["spec"]["conversion"] = webhook_manifests.conversion(self.plan.conversions[0], client_config)
        found = webhook_manifests.configurations(self.plan, "hook", lambda _: WIDGETS, client_config)
        return dict(zip(self.targets, [*found, crd], strict=True))

    def install(self):
        for target, body in self.manifests().items():
            self.call(self.cluster.create(target.resource, body))

    def get(self, target):
        return self.call(self.cluster.get(target.resource, target.name))

    def replace(self, target, body):
        body["metadata"]["resourceVersion"] = self.get(target)["metadata"]["resourceVersion"]
        self.call(self.cluster.replace(target.resource, target.name, None, body))

    def bundles(self):
        return [one for target in self.targets for one in target.bundles(self.get(target)).values()]

    def secret(self):
        return self.call(self.cluster.get(SECRETS, "hook", "default"))

    def create_secret(self, data, **metadata):
        self.call(self.cluster.create(SECRETS, {"metadata": {"name": "hook", **metadata}, "data": data}, "default"))

    def delete_secret(self):
        self.call(self.cluster.delete(SECRETS, "hook", "default"))

    def chain(self):
        return pki.Chain.from_data(self.secret()["data"])

    def start(self, host="*", skew=0):
        """Start a replica. It has its own `faults`, and is in `serving` once it is ready."""
        cluster = SimulatedCluster(self.cluster.store)
        replica = rotation.Rotation(cluster, SkewedClock(self, skew), SERVICE, host, self.targets)
        replica.faults = cluster.faults

        async def run():
            while not await replica.start():
                await replica.pause()
            self.serving.append(replica)
            await replica.run()

        self.tasks.append(self.loop.create_task(run()))
        return replica

    def stop(self):
        for task in self.tasks:
            task.cancel()
        self.loop.run_now()
        assert all(task.cancelled() for task in self.tasks)
        self.serving.clear()

    def wait(self, seconds):
        self.loop.run_until(self.loop.time() + seconds)

    def verify(self, seconds):
        """Check each second that every replica's certificate is valid with the present and the recent bundles."""
        for _ in range(seconds):
            self._history.append(set(self.bundles()))
            for bundle in set().union(*self._history):
                for replica in self.serving:
                    issuer = replica.served.issuer_in(pki.parse_bundle(bundle))
                    assert issuer is not None, f"untrusted at {self.loop.time()}"
                    for one in (issuer, replica.served.certificate):
                        assert one.not_valid_before_utc <= self.now < one.not_valid_after_utc
            self.wait(1)

    def advance(self, days):
        """Move the date in steps that leave time for renewals."""
        for step in [20] * (days // 20) + [days % 20]:
            self.now += datetime.timedelta(days=step)
            self.wait(11)
