"""Create a bucket in a storage service for each Bucket, and publish its connection Secret."""

import base64
import os

import service
from children import connection_secret
from models import Bucket, ProviderConfig
from storage import Storage, open_session

import opkit

SECRETS = opkit.watch("secrets", metadata_only=True)  # keeps the data of all Secrets out of the cache


@opkit.startup()
async def start(settings: opkit.Settings, memo: opkit.Memo) -> None:
    settings.name = "buckets.example.com"  # never change it after you deploy
    memo.session = open_session(os.environ.get("STORAGE_URL") or service.start())


@opkit.shutdown()
async def stop(memo: opkit.Memo) -> None:
    await memo.session.close()


@opkit.references(ProviderConfig, of=Bucket, protect=True)
def provider(body: opkit.Body) -> str:
    return str(body.spec["provider"])  # untyped, so that it also works while another field is invalid


@opkit.references(SECRETS, of=ProviderConfig, protect=True)
def credentials(config: ProviderConfig) -> tuple[str, str]:
    return config.spec.credentials.namespace, config.spec.credentials.name


async def connect(bucket: Bucket, cluster: opkit.Cluster, memo: opkit.Memo) -> tuple[Storage, ProviderConfig]:
    config = await cluster.get(ProviderConfig, bucket.spec.provider)
    secret = await cluster.get("secrets", config.spec.credentials.name, namespace=config.spec.credentials.namespace)
    return Storage(memo.session, base64.b64decode(secret["data"]["apiKey"]).decode()), config


@opkit.reconcile(
    Bucket,
    owns=SECRETS,
    cross_namespace=True,
    throttle_key=provider,
    external_fields=["id"],
    resync=600,
    health=True,
)
async def reconcile(
    bucket: Bucket,
    namespace: str,
    external: opkit.External,
    cluster: opkit.Cluster,
    conditions: opkit.Conditions,
    memo: opkit.Memo,
) -> None:
    """Create the bucket once, and create or repair its connection Secret and the copies."""
    storage, config = await connect(bucket, cluster, memo)
    bucket_id = await external.create_once("id", storage.create, find=storage.find)
    if (connection := await storage.get(bucket_id)) is None:
        # An empty replacement would hide the loss of the data.
        conditions.set("Ready", False, "BucketMissing", f"Restore {bucket_id}, or delete and recreate this Bucket")
        return
    wanted = {namespace, *bucket.spec.copyTo}
    allowed = {namespace, *config.spec.copyNamespaces}
    await cluster.sync([connection_secret(bucket, target, connection) for target in sorted(wanted & allowed)])
    if denied := sorted(wanted - allowed):
        conditions.set("Ready", False, "CopyDenied", f"The ProviderConfig allows no copy in {', '.join(denied)}")
    else:
        conditions.set("Ready", True, "Available", "The bucket and its Secrets exist")


@opkit.finalizer(Bucket, name="example.com/delete-bucket")
async def delete(bucket: Bucket | None, external: opkit.External, cluster: opkit.Cluster, memo: opkit.Memo) -> None:
    """Delete the bucket, unless it is to be retained. This needs credentials only if a bucket may exist."""
    if bucket is None:
        raise opkit.PermanentError("the spec is invalid; correct it so that the deletion policy is known")

    async def find(token: str) -> str | None:
        storage, _ = await connect(bucket, cluster, memo)
        return await storage.find(token)

    if bucket.spec.deletionPolicy == "Delete" and (bucket_id := await external.lookup("id", find=find)):
        storage, _ = await connect(bucket, cluster, memo)
        await storage.delete(bucket_id)
