"""Run the shared webhook cases against the event injector."""

import json
import urllib.parse

import pytest

from opkit.testing import FakeEventInjector
from opkit.testing._requests.http.messages import Request, respond
from tests.support.client import JSON, Answer, Api
from tests.support.webhook_cases import HANDLERS, Cases, things


class InjectorApi(Api):
    """Send HTTP requests as an injector's own client, because its methods cover only a few verbs."""

    def __init__(self, op):
        self.op = op

    def request(self, method, path, body=None, type=JSON, **query):
        url, data = f"{path}?{urllib.parse.urlencode(query)}", body is not None and json.dumps(body)
        response = self.op._request(lambda: respond(self.op.store, Request(method, url, {"Content-Type": type}, data)))
        return Answer(response.status, response.body.decode(), response.header_values("Warning"))


@pytest.fixture
def api(monkeypatch):
    # Some cases add an unknown field on purpose, to compare how it is pruned.
    monkeypatch.setattr("opkit.testing._operator.webhook_checks._check_known_fields", lambda *_: None)
    with FakeEventInjector(HANDLERS) as op:
        yield InjectorApi(op)


@pytest.mark.rule("23.17")
class TestInjector(Cases):
    pass


def test_field_selector_in_a_converted_version_is_an_error(api):
    refused = api.get(things("v1alpha1"), fieldSelector="spec.size=1").refused(501)
    assert "cannot select by spec.size in example.com/v1alpha1" in refused["message"]
