"""The columns that a definition gives to tables: what kubectl get shows."""

import datetime

import pytest

from tests.support.client import TABLE, eventually, unique

from .conftest import Collection
from .definitions import CRDS, definition, version

pytestmark = pytest.mark.kube_version("==1.37")


def ago(days):
    moment = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=days, minutes=1)
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")


SPEC = {
    "text": "text",
    "number": 1.5,
    "integer": 5,
    "yes": True,
    "list": ["x", 1],
    "object": {"k": [1, "a"], "b": True},
    "conditions": [{"type": "Ready", "status": "True"}, {"type": "Other", "status": "False"}],
    "null": None,
    "days": ago(3),
    "years": ago(365 * 3 + 7),
    "decade": ago(365 * 10 + 7),
}

# The type and the path of a column, and its cell.
COLUMNS = {
    "text": ("string", ".spec.text", "text"),
    "number": ("number", ".spec.number", 1.5),
    "integer": ("integer", ".spec.integer", 5),
    "boolean": ("boolean", ".spec.yes", True),
    "integer as a number": ("number", ".spec.integer", 5),
    "number as an integer": ("integer", ".spec.number", 1),
    "text as an integer": ("integer", ".spec.text", None),
    "text as a boolean": ("boolean", ".spec.text", None),
    "integer as a text": ("string", ".spec.integer", "5"),
    "boolean as a text": ("string", ".spec.yes", "true"),
    "list": ("string", ".spec.list", '["x",1]'),
    "object": ("string", ".spec.object", '{"b":true,"k":[1,"a"]}'),
    "first of several": ("string", ".spec.list[*]", "x"),
    "item": ("string", ".spec.list[0]", "x"),
    "no item": ("string", ".spec.list[5]", None),
    "filter": ("string", '.spec.conditions[?(@.type=="Ready")].status', "True"),
    "filter that finds nothing": ("string", '.spec.conditions[?(@.type=="None")].status', None),
    "absent": ("string", ".spec.absent", None),
    "null": ("string", ".spec.null", "<no value>"),
    "label": ("string", r".metadata.labels.example\.com/a", "b"),
    "days": ("date", ".spec.days", "3d"),
    "years": ("date", ".spec.years", "3y7d"),
    "decade": ("date", ".spec.decade", "10y"),
    "text as a date": ("date", ".spec.text", "<invalid>"),
    "integer as a date": ("date", ".spec.integer", None),
}


@pytest.fixture(scope="module")
def table(api):
    """A table with all columns, of one object."""
    group = unique("columns") + ".dev"
    columns = [{"name": name, "type": type, "jsonPath": path} for name, (type, path, _) in COLUMNS.items()]
    api.post(CRDS, definition("things", "Thing", version("v1", columns=columns), group=group)).ok(201)
    things = Collection(api, "things", "Thing", "default", group=group)
    eventually(lambda: api.get(things.path).status == 200)
    things.create("a", SPEC, metadata={"labels": {"example.com/a": "b"}})
    return api.get(things.path, accept=TABLE).ok(200)


@pytest.mark.parametrize("name", list(COLUMNS))
def test_cells(table, name):
    """A cell has the type of its column, or is empty; a date is shown as an age."""
    type, _, expected = COLUMNS[name]
    column = next(column for column in table["columnDefinitions"] if column["name"] == name)
    found = table["rows"][0]["cells"][table["columnDefinitions"].index(column)]
    assert found == expected and isinstance(found, bool) is isinstance(expected, bool)
    assert column["type"] == type


def test_descriptions(table):
    """A column without a description tells its path."""
    found = {column["name"]: column["description"] for column in table["columnDefinitions"][1:]}
    text = "Custom resource definition column (in JSONPath format): "
    assert found == {name: text + path for name, (_, path, _) in COLUMNS.items()}
