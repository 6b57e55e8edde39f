"""Provide the embedded server and the manifests of a small custom resource."""

import datetime
import random

import pytest

from opkit._apiserver.store import ClusterStore
from opkit.testing import EmbeddedCluster

DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: shops.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: shops, singular: shop, kind: Shop, listKind: ShopList, shortNames: [sh], categories: [all]}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Size, type: integer, jsonPath: .spec.size}
    - {name: Wide, type: string, jsonPath: .spec.color, priority: 1}
    schema:
      openAPIV3Schema:
        type: object
        description: A place to buy things.
        properties:
          spec:
            type: object
            description: What is wanted.
            properties:
              size: {type: integer, description: How large it is.}
              color: {type: string}
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
"""
SHOP = """
apiVersion: example.com/v1
kind: Shop
metadata: {name: corner, labels: {app: shop}}
spec: {size: 1, color: red}
"""


def utc_now():
    return datetime.datetime.now(datetime.UTC)


def new_store(**options):
    return ClusterStore(utc_now, random.Random(0), **options)


@pytest.fixture
def server():
    """Run the server as `opkit apiserver` does: in a thread, with garbage collection."""
    with EmbeddedCluster(collect_garbage=True) as running:
        yield running


@pytest.fixture
def files(tmp_path):
    """Write the CRD and one object to files, and return their directory."""
    (tmp_path / "crd.yaml").write_text(DEFINITION)
    (tmp_path / "shop.yaml").write_text(SHOP)
    return tmp_path
