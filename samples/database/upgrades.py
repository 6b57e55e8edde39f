"""
Change the server's image only after a migration Job has succeeded.

An annotation of the data volume's claim records the current image. Unlike the status and the StatefulSet, it lasts as
long as the data. An upgrade has three steps, and each can be repeated: create the Job, record its image, delete it.
"""

import children
import workloads
from children import IMAGE, PART_OF
from kubernetes.client import V1Job, V1PersistentVolumeClaim, V1Pod
from models import Database

import opkit


class Upgrade:
    """Hold the state of a Database's upgrade. It reads the Job once, so that all steps of a run agree about it."""

    def __init__(self, db: Database, claim: opkit.Body, secondary: opkit.Secondary) -> None:
        self.db = db
        self.claim = claim
        # The name is the same for all images, so a volume never has two migrations. The UID ties it to this claim.
        self.job_name = f"{db.name[:46]}-migrate-{claim.uid[:8]}"
        self.job = secondary("jobs", self.job_name)
        self.pods = [pod for pod in secondary(V1Pod) if workloads.job_of(pod) == self.job_name]
        self.image = _current_image(claim, self.job, secondary("statefulsets", db.name)) or db.spec.image

    @property
    def is_running(self) -> bool:
        return self.job is not None and not opkit.is_ready(self.job) and not workloads.has_failed(self.job)

    async def record_image(self, cluster: opkit.Cluster) -> None:
        """Store the current image on the claim. The UID makes the patch fail if the claim has been replaced."""
        if self.claim.annotations.get(IMAGE) != self.image:
            change = {"metadata": {"uid": self.claim.uid, "annotations": {IMAGE: self.image}}}
            await cluster.patch(V1PersistentVolumeClaim, self.claim.name, None, change)

    async def advance(self, server: opkit.Body, cluster: opkit.Cluster) -> tuple[str, str]:
        """Take the next step after `record_image`, and return the reason and message of a condition."""
        wanted = self.db.spec.image
        if self.job:
            target = self.job.annotations[IMAGE]
            if self.is_running:
                return "Migrating", self._progress(target)
            if workloads.has_failed(self.job) and target == wanted and wanted != self.image:
                fix = f"Delete it to try again, or set spec.image back to {self.image}"
                return "MigrationFailed", f"Read the log of the Job {self.job_name}. {fix}"
            await cluster.delete(V1Job, self.job_name, uid=self.job.uid, missing_ok=True)
        if wanted == self.image:
            return "UpToDate", f"The image is {self.image}"
        if not opkit.is_ready(server):
            skip = f"kubectl annotate pvc {self.claim.name} -n {self.db.namespace} --overwrite {IMAGE}={wanted}"
            return "WaitingForServer", f"The migration needs a ready server. If it has never started, run: {skip}"
        # The Pod of a deleted Job can still be running, and the cache may lack it.
        pods = await cluster.list(V1Pod, label_selector=f"{PART_OF}={self.db.name},job-name")
        if not all(map(workloads.has_ended, pods)):
            return "WaitingForPod", "The Pod of an earlier Job is still running"
        await cluster.create(children.migration_job(self.db, self.job_name), owner=self.db)
        return "Migrating", self._progress(wanted)

    def _progress(self, target: str) -> str:
        problems = filter(None, map(workloads.problem_of, self.pods))
        cancel = "To cancel, revert spec.image and delete the Job"
        return ". ".join([f"The Job {self.job_name} is migrating to {target}", *problems, cancel])


def _current_image(claim: opkit.Body, job: opkit.Body | None, server: opkit.Body | None) -> str | None:
    """Return the image that the data has been migrated to, if it is known."""
    if job and opkit.is_ready(job):
        return job.annotations[IMAGE]  # even if the spec has changed since
    if IMAGE in claim.annotations:
        return claim.annotations[IMAGE]
    if server:  # someone else has created the claim
        for container in server.spec["template"]["spec"]["containers"]:
            if container["name"] == "postgres":
                return str(container["image"])
    return None
