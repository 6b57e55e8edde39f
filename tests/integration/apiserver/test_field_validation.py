"""Doubts about fields: how they are asked for, how the store hears of them, and how the client does."""

import asyncio

import aiohttp
import pytest

from opkit._apiserver.http.server import ApiServer
from tests.unit.apiserver.http.conftest import new_store

from .test_server import MAPS, Client

YAML, JSON_PATCH = "application/yaml", "application/json-patch+json"
MERGE, APPLY = "application/merge-patch+json", "application/apply-patch+yaml"


def options_of(method, path, data, type="application/json"):
    """The options with which a request reaches the store."""
    heard = []
    store = new_store()

    def hear(*arguments):
        heard.append(next(item for item in arguments if hasattr(item, "warnings")))
        raise RecursionError  # which is answered as any refusal is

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
def test_validation_is_asked_for_in_the_query(asked, meant):
    """Without it, doubts are warnings."""
    assert options_of("POST", f"{MAPS}?fieldValidation={asked}", "{}").field_validation == meant


@pytest.mark.parametrize(
    ("method", "path", "kind"),
    [("POST", MAPS, "CreateOptions"), ("PUT", f"{MAPS}/a", "UpdateOptions"), ("PATCH", f"{MAPS}/a", "PatchOptions")],
)
def test_other_validations_are_422(method, path, kind):
    """In the words of a real server."""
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
def test_doubts_of_the_reader_reach_the_store(method, type, data, warnings):
    """Each kind of text has its own words for them."""
    path = MAPS if method == "POST" else f"{MAPS}/a?fieldManager=me"
    assert list(options_of(method, path, data, type).warnings) == warnings


def test_doubts_about_an_apply_have_their_own_words():
    """They never reach the store."""
    text = "apiVersion: v1\nkind: ConfigMap\ndata: {}\ndata: {}\n"
    status, answer = options_of("PATCH", f"{MAPS}/a?fieldManager=me&fieldValidation=Strict", text, APPLY)
    line = 'error converting YAML to JSON: yaml: unmarshal errors:\n  line 4: key "data" already set in map'
    assert (status, answer["message"]) == (400, f"error strict decoding patch: {line}")


def warnings_of(texts):
    """The headers of an answer about which the store has this to say."""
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
            found = (await client.ask("POST", MAPS, {"metadata": {"name": "a"}}))[2].getall("Warning", [])
            refused = (await client.ask("POST", MAPS, {"metadata": {"name": "a"}}))[2].getall("Warning", [])
            after = (await client.ask("GET", MAPS))[2].getall("Warning", [])
            return found, refused, after

    return asyncio.run(main())


def test_warnings_are_headers():
    """Each once, of a refusal too, and never of the next request."""
    found, refused, after = warnings_of(['duplicate field "a\\b"', 'duplicate field "a\\b"', "other"])
    assert found == refused == [r'299 - "duplicate field \"a\\b\""', '299 - "other"']
    assert after == []


def test_errors_of_yaml_are_warnings_of_their_own():
    """One for each line."""
    found, _, _ = warnings_of(["yaml: unmarshal errors:\n  line 2: a\n  line 3: b"])
    assert found == ['299 - "line 2: a"', '299 - "line 3: b"']


def test_too_many_warnings_are_cut():
    """So that the head of the answer stays small."""
    found, _, _ = warnings_of([f"{number:03}" + "x" * 1000 for number in range(100)])
    assert {len(header) for header in found} == {len('299 - ""') + 256} and len(found) == 16
