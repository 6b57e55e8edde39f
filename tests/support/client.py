"""Provide a low-level API server client that sends arbitrary bodies and reads watches line by line."""

import http.client
import itertools
import json
import select
import ssl
import time
import urllib.parse

MERGE = "application/merge-patch+json"
JSON_PATCH = "application/json-patch+json"
STRATEGIC = "application/strategic-merge-patch+json"
APPLY = "application/apply-patch+yaml"
JSON = "application/json"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"

GROUP = "behaviour.opkit.dev"
_numbers = itertools.count()


class Answer:
    """Hold the status, decoded body and warnings of a response, and whether the server predates 1.37."""

    def __init__(self, status, text, warnings=(), older=False):
        self.status = status
        self.warnings = [json.loads(warning.removeprefix("299 - ")) for warning in warnings]
        self.older = older
        self.text = text
        try:
            self.body = json.loads(text)
        except ValueError:
            self.body = None

    def __repr__(self):
        return f"{self.status} {self.text[:600]!r}"

    def ok(self, status=None):
        """Assert this status, or any 2xx by default, and return the body."""
        assert (200 <= self.status < 300) if status is None else self.status == status, self
        return self.body

    def refused(self, *statuses, reason=None, older=None):
        """
        Assert that the request failed with one of these codes, and return the Status object.

        `older` is the code that servers before 1.37 may return instead, with any reason.
        """
        if self.older and self.status == older:
            return self.body
        assert self.status in statuses, self
        assert self.body["kind"] == "Status" and self.body["code"] == self.status, self
        assert reason is None or self.body["reason"] == reason, self
        return self.body


class Api:
    """Send requests as one user over a persistent connection. `minor` is the server's minor version."""

    def __init__(self, url, token, certificate=None, minor=37):
        self.minor = minor
        self.url = url
        self.token = token
        self.certificate = certificate
        self._address = urllib.parse.urlsplit(url)
        self._connection = None

    def connect(self, timeout=30):
        host, port = self._address.hostname, self._address.port
        if self._address.scheme == "https":
            context = ssl.create_default_context(cafile=self.certificate)
            return http.client.HTTPSConnection(host, port, timeout=timeout, context=context)
        return http.client.HTTPConnection(host, port, timeout=timeout)

    def clone(self):
        return Api(self.url, self.token, self.certificate, self.minor)

    def headers(self, type=JSON, accept=JSON, token=None):
        return {"Authorization": f"Bearer {token or self.token}", "Content-Type": type, "Accept": accept}

    def request(self, method, path, body=None, type=JSON, accept=JSON, token=None, **query):
        if query:
            path += "?" + urllib.parse.urlencode(query, doseq=True)
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        # An idle connection is readable only if the server has closed it, as kube-apiserver does after 90 s.
        if self._connection and self._connection.sock and select.select([self._connection.sock], [], [], 0)[0]:
            self.close()
        if self._connection is None:
            self._connection = self.connect()
        try:
            self._connection.request(method, path, data, self.headers(type, accept, token))
            response = self._connection.getresponse()
            warnings = response.headers.get_all("Warning", [])
            return Answer(response.status, response.read().decode(errors="replace"), warnings, self.minor < 37)
        except BaseException:
            self.close()
            raise

    def close(self):
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def get(self, path, **kwargs):
        return self.request("GET", path, **kwargs)

    def post(self, path, body, **kwargs):
        return self.request("POST", path, body, **kwargs)

    def put(self, path, body, **kwargs):
        return self.request("PUT", path, body, **kwargs)

    def patch(self, path, body, type=MERGE, **kwargs):
        return self.request("PATCH", path, body, type=type, **kwargs)

    def delete(self, path, body=None, **kwargs):
        return self.request("DELETE", path, body, **kwargs)

    def watch(self, path, accept=JSON, timeout=10, **query):
        return Watch(self, path, accept, timeout, query)


class Watch:
    """Read an open watch. Use it as a context manager."""

    def __init__(self, api, path, accept, timeout, query):
        query = {"watch": "true", "timeoutSeconds": 30, **query}
        self._connection = api.connect(timeout)
        self._connection.request("GET", f"{path}?{urllib.parse.urlencode(query)}", headers=api.headers(JSON, accept))
        self._response = self._connection.getresponse()
        self.status = self._response.status
        self.headers = self._response.headers

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self._response.close()
        self._connection.close()

    def next(self):
        """Return the next event, or `None` if the watch ended cleanly."""
        line = self._response.readline()
        return json.loads(line) if line else None

    def take(self, count):
        return [self.next() for _ in range(count)]

    def rest(self):
        """Return all events until the watch ends."""
        return list(iter(self.next, None))

    def until(self, name):
        """Return all events up to and including the first one for the named object."""
        events = []
        while not events or events[-1]["object"]["metadata"].get("name") != name:
            event = self.next()
            assert event is not None, f"the stream ended before {name}: {events}"
            events.append(event)
        return events


def brief(events):
    """Return events as (type, name, resource version)."""
    return [
        (event["type"], event["object"]["metadata"]["name"], event["object"]["metadata"]["resourceVersion"])
        for event in events
    ]


def types(events):
    return [(event["type"], event["object"]["metadata"]["name"]) for event in events]


def unique(prefix):
    """Return a name that is unique in this test run."""
    return f"{prefix}-{next(_numbers)}-{time.time_ns() % 10**9}"


def eventually(check, timeout=30):
    """Poll until `check` returns a true value, and return that value."""
    deadline = time.monotonic() + timeout
    while not (result := check()):
        assert time.monotonic() < deadline, "it did not happen in time"
        time.sleep(0.05)
    return result
