"""Define the Bucket and ProviderConfig resources. `opkit generate crd` turns these classes into their CRDs."""

from typing import Annotated, Literal

from pydantic import BaseModel, Field

import opkit

IMMUTABLE = opkit.schema.rule("self == oldSelf", "is immutable")

Name = Annotated[str, Field(max_length=63, pattern="^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$")]
Namespace = Annotated[str, Field(max_length=63, pattern="^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")]


class SecretReference(BaseModel):
    """The Secret with the account's API key, in the entry `apiKey`."""

    namespace: Namespace
    name: Name


class ProviderConfigSpec(BaseModel):
    """Settings that only an administrator may change."""

    credentials: SecretReference
    copyNamespaces: Annotated[
        list[Namespace], Field(description="The namespaces that Buckets may name in copyTo.")
    ] = []


@opkit.resource("providerconfigs.v1.example.com", namespaced=False)
class ProviderConfig(opkit.Object):
    """An account of the storage service."""

    spec: ProviderConfigSpec


class BucketSpec(BaseModel):
    """Desired state."""

    provider: Annotated[Name, Field(description="The name of the ProviderConfig."), IMMUTABLE]
    deletionPolicy: Annotated[
        Literal["Delete", "Retain"], Field(description="Whether deleting this object deletes the bucket and its data.")
    ] = "Delete"
    copyTo: Annotated[
        list[Namespace], Field(description="The namespaces that get a copy of the connection Secret.")
    ] = []


class BucketStatus(BaseModel):
    """Observed state."""

    id: Annotated[str | None, Field(description="The ID that the storage service has chosen.")] = None
    conditions: Annotated[list[opkit.Condition], opkit.schema.conditions()] = []


@opkit.resource("buckets.v1.example.com", columns=[opkit.column("ID", ".status.id")])
# The name of the Secret adds "-bucket", and may have 253 characters.
@opkit.schema.metadata_name(max_length=246)
class Bucket(opkit.Object):
    """A bucket in the storage service, and a Secret with which to connect to it."""

    spec: BucketSpec
    status: BucketStatus | None = None
