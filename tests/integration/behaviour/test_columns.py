"""Test the printer columns of CRDs, which `kubectl get` shows."""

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
    "ports": [
        {"name": "web", "port": 80, "share": 0.25, "open": True, "tls": {"mode": "off"}, "target": 8080},
        {"name": "a) b", "port": 443, "share": 0.75, "open": False, "tls": {"mode": "on"}, "target": 443, "x": None},
    ],
    "mixed": [{"v": 1}, {"v": "1"}],
    "floats": [1234567.5, 0.00001, 0.0001, 1e21, 2.0],
    "markup": ["<é>"],
    "days": ago(3),
    "years": ago(365 * 3 + 7),
    "decade": ago(365 * 10 + 7),
}

# Column name: (type, JSONPath, expected cell).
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
FILTERS = {
    "@.port==80": "web",
    "@.port == 443": "a) b",
    "@.port!=80": "a) b",
    "@.port>80": "a) b",
    "@.port>=80": "web",
    "@.port<80": None,
    "@.port<=80": "web",
    "@.port>-1": "web",
    "@.port==80.0": None,
    '@.port=="80"': None,
    '@.port!="80"': None,
    "@.port=80": None,
    "@.port==@.target": "a) b",
    "80<@.port": "a) b",
    "@.share>0.5": "a) b",
    "@.share>0": None,
    "@.open==false": "a) b",
    "@.open!=false": "web",
    "@.open>false": None,
    '@.open=="True"': None,
    "@.name!='web'": "a) b",
    '@.name=="a) b"': "a) b",
    '@.name=="\\u0077eb"': "web",
    '@.name<"b"': "a) b",
    "@.name==web": None,
    '@.tls.mode=="on"': "a) b",
    "@.tls['mode']=='on'": "a) b",
    '@.tls=="on"': None,
    '@.absent!="a"': None,
    "@.x": "a) b",
    "@.x==1": None,
    "@.absent": None,
}
PATHS = {
    **{f".spec.ports[?({condition})].name": cell for condition, cell in FILTERS.items()},
    ".spec.mixed[?(@.v==1)].v": None,
    ".spec.object[?(@.b==true)]": None,
    ".spec.object[*]": None,
    ".spec.ports[0].tls.*": "off",
    ".spec.ports[1:].port": "443",
    ".spec.ports[-1].port": "443",
    ".spec.ports[:-1].port": "80",
    ".spec.ports[::2].port": "80",
    ".spec.ports[0:3].port": None,
    ".spec.ports[1,0].port": "443",
    ".spec.ports[0]['absent', 'name']": "web",
    ".spec.ports..mode": "off",
    ".metadata.labels['example.com/a']": None,
    r".metadata.labels['example\.com/a']": "b",
    ".spec.floats[0]": "1.2345675e+06",
    ".spec.floats[1]": "1e-05",
    ".spec.floats[2]": "0.0001",
    ".spec.floats[3]": "1e+21",
    ".spec.floats[4]": "2",
    ".spec.markup": '["\\u003cé\\u003e"]',
}
COLUMNS |= {path: ("string", path, cell) for path, cell in PATHS.items()}


@pytest.fixture(scope="module")
def table(api):
    """Return the table for one object with all columns."""
    group = unique("columns") + ".dev"
    columns = [{"name": name, "type": type, "jsonPath": path} for name, (type, path, _) in COLUMNS.items()]
    api.post(CRDS, definition("things", "Thing", version("v1", columns=columns), group=group)).ok(201)
    things = Collection(api, "things", "Thing", "default", group=group)
    eventually(lambda: api.get(things.path).status == 200)
    things.create("a", SPEC, metadata={"labels": {"example.com/a": "b"}})
    return api.get(things.path, accept=TABLE).ok(200)


@pytest.mark.parametrize("name", list(COLUMNS))
def test_cell_has_the_type_of_its_column_or_is_empty(table, name):
    type, _, expected = COLUMNS[name]
    column = next(column for column in table["columnDefinitions"] if column["name"] == name)
    found = table["rows"][0]["cells"][table["columnDefinitions"].index(column)]
    assert found == expected and isinstance(found, bool) is isinstance(expected, bool)
    assert column["type"] == type


def test_default_column_description_contains_the_path(table):
    found = {column["name"]: column["description"] for column in table["columnDefinitions"][1:]}
    text = "Custom resource definition column (in JSONPath format): "
    assert found == {name: text + path for name, (_, path, _) in COLUMNS.items()}


@pytest.mark.parametrize("path", [".spec.list[?bad]", '.spec["text"]', ".spec.list[0", ".spec.text,.spec.yes"])
def test_columns_end_before_an_invalid_path(api, path):
    group = unique("columns") + ".dev"
    paths = {"first": ".spec.text", "invalid": path, "last": ".spec.text"}
    columns = [{"name": name, "type": "string", "jsonPath": path} for name, path in paths.items()]
    api.post(CRDS, definition("things", "Thing", version("v1", columns=columns), group=group)).ok(201)
    things = Collection(api, "things", "Thing", "default", group=group)
    eventually(lambda: api.get(things.path).status == 200)
    things.create("a", SPEC)
    assert api.get(things.path, accept=TABLE).ok(200)["rows"][0]["cells"] == ["a", "text"]
