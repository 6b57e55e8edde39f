"""Test how `fieldValidation` and its warnings pass between the client and the store."""

import asyncio

import aiohttp
import pytest

from opkit._apiserver.http.server import ApiServer
from tests.unit.apiserver.http.conftest import new_store

from .test_server import MAPS, Client

YAML, JSON_PATCH = "application/yaml", "application/json-patch+json"
MERGE, APPLY = "application/merge-patch+json", "application/apply-patch+yaml"


def options_of(method, path, data, type="application/json"):
    """Return the options that reach the store, or the response if the request is rejected earlier."""
    heard = []
    store = new_store()

    def hear(*arguments):
        heard.append(next(item for item in arguments if hasattr(item, "warnings")))
        raise RecursionError  # the server turns this into an error response

    store.create = store.replace = store.patch = store.apply = hear

    async def main():
        async with ApiServer(store) as server, aiohttp.ClientSession() as session:
            headers = {"Authorization": f"Bearer {server.token}", "Content-Type": type}
            async with session.request(method, server.url + path, data=data, headers=headers) as response:
                return response.status, await response.json()

    status, answer = asyncio.run(main())
    return heard[0] if heard else (status, answer)


@pytest.mark.parametrize(
    ("asked", "meant"), [("", "Warn"), ("Warn", "Warn"), ("Strict", "Strict"), ("Ignore", "Ignore")]
)
def test_field_validation_comes_from_the_query_and_defaults_to_warn(asked, meant):
    assert options_of("POST", f"{MAPS}?fieldValidation={asked}", "{}").field_validation == meant


@pytest.mark.parametrize(
    ("method", "path", "kind"),
    [("POST", MAPS, "CreateOptions"), ("PUT", f"{MAPS}/a", "UpdateOptions"), ("PATCH", f"{MAPS}/a", "PatchOptions")],
)
def test_unknown_field_validation_value_is_422(method, path, kind):
    status, answer = options_of(method, f"{path}?fieldValidation=strict", "{}", MERGE if method == "PATCH" else YAML)
    assert (status, answer["details"]["kind"]) == (422, kind)
    supported = 'supported values: "", "Ignore", "Strict", "Warn"'
    message = f'{kind}.meta.k8s.io "" is invalid: fieldValidation: Unsupported value: "strict": {supported}'
    assert answer["message"] == message


@pytest.mark.parametrize(
    ("method", "type", "data", "warnings"),
    [
        pytest.param("POST", "application/json", '{"a": 1, "a": 2}', ['duplicate field "a"'], id="json"),
        pytest.param(
            "POST",
            YAML,
            "a: 1\na: 2\na: 3\n",
            ['yaml: unmarshal errors:\n  line 2: key "a" already set in map\n  line 3: key "a" already set in map'],
            id="yaml",
        ),
        pytest.param("PATCH", MERGE, '{"a": 1, "a": 2}', ['duplicate field "a"'], id="merge-patch"),
        pytest.param(
            "PATCH",
            JSON_PATCH,
            '[{"op": "remove", "path": "/a", "path": "/a", "x": 1}]',
            ['json patch duplicate field "[0].path"', 'json patch unknown field "[0].x"'],
            id="json-patch",
        ),
    ],
)
def test_decoder_warnings_reach_the_store(method, type, data, warnings):
    path = MAPS if method == "POST" else f"{MAPS}/a?fieldManager=me"
    assert list(options_of(method, path, data, type).warnings) == warnings


def test_strict_apply_with_duplicate_keys_is_rejected_before_the_store():
    text = "apiVersion: v1\nkind: ConfigMap\ndata: {}\ndata: {}\n"
    status, answer = options_of("PATCH", f"{MAPS}/a?fieldManager=me&fieldValidation=Strict", text, APPLY)
    line = 'error converting YAML to JSON: yaml: unmarshal errors:\n  line 4: key "data" already set in map'
    assert (status, answer["message"]) == (400, f"error strict decoding patch: {line}")


def warnings_of(texts):
    """Return the Warning headers of a create, a rejected create and a list, if creates warn with `texts`."""
    store = new_store()
    create = store.create

    def warn(endpoint, body, namespace, options):
        for text in texts:
            options.warn(text)
        return create(endpoint, body, namespace, options)

    store.create = warn

    async def main():
        async with ApiServer(store) as server, aiohttp.ClientSession() as session:
            client = Client(server, session)
            found = (await client.request("POST", MAPS, {"metadata": {"name": "a"}}))[2].getall("Warning", [])
            refused = (await client.request("POST", MAPS, {"metadata": {"name": "a"}}))[2].getall("Warning", [])
            after = (await client.request("GET", MAPS))[2].getall("Warning", [])
            return found, refused, after

    return asyncio.run(main())


def test_warnings_are_deduplicated_headers_of_their_own_request():
    found, refused, after = warnings_of(['duplicate field "a\\b"', 'duplicate field "a\\b"', "other"])
    assert found == refused == [r'299 - "duplicate field \"a\\b\""', '299 - "other"']
    assert after == []


def test_each_yaml_error_line_is_a_separate_warning():
    found, _, _ = warnings_of(["yaml: unmarshal errors:\n  line 2: a\n  line 3: b"])
    assert found == ['299 - "line 2: a"', '299 - "line 3: b"']


def test_warnings_are_truncated_in_length_and_number():
    found, _, _ = warnings_of([f"{number:03}" + "x" * 1000 for number in range(100)])
    assert {len(header) for header in found} == {len('299 - ""') + 256} and len(found) == 16
