"""
Simulate a storage service on loopback. It keeps its buckets in memory.

    POST /buckets            create a bucket from {"tag": ...}; the service chooses the ID
    GET /buckets[?tag=...]   list the account's buckets
    GET /buckets/ID          read a bucket
    DELETE /buckets/ID       delete a bucket

Each request needs the header `Authorization: Bearer <API key>`.
"""

import argparse
import contextlib
import json
import secrets
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, urlsplit

API_KEYS = ("first-sample-key", "second-sample-key")  # one for each account


class Service(ThreadingHTTPServer):
    """Serve `rate` requests a second for each account, and respond to a creation `delay` seconds after it is done."""

    request_queue_size = 128

    def __init__(self, port: int = 0, rate: int = 10, delay: float = 0) -> None:
        super().__init__(("127.0.0.1", port), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.rate = rate
        self.delay = delay
        self.lock = threading.Lock()
        self._buckets: dict[str, dict[str, dict[str, str]]] = {key: {} for key in API_KEYS}
        self._accepted: dict[str, list[float]] = {key: [] for key in API_KEYS}

    def respond(self, key: str, method: str, path: str, tag: str | None) -> tuple[int, Any]:
        """Carry out a request, and return the status and the body of the response."""
        if key not in API_KEYS:
            return 401, {"error": "unknown API key"}
        if not self._accept(key):
            return 429, {"error": "too many requests"}
        buckets, bucket_id = self._buckets[key], path.removeprefix("/buckets/")
        if (method, path) == ("POST", "/buckets"):
            bucket_id = f"bkt-{secrets.token_hex(6)}"
            url, access_key = f"{self.url}/buckets/{bucket_id}", secrets.token_urlsafe(24)
            buckets[bucket_id] = {"id": bucket_id, "tag": tag or "", "url": url, "accessKey": access_key}
            return 201, buckets[bucket_id]
        if (method, path) == ("GET", "/buckets"):
            return 200, [one for one in buckets.values() if tag in (None, one["tag"])]
        if bucket_id not in buckets:
            if any(bucket_id in others for others in self._buckets.values()):
                return 403, {"error": "the bucket belongs to another account"}
            return 404, {"error": "no such bucket"}
        if method == "POST":
            return 405, {"error": "method not allowed"}
        return 200, buckets.pop(bucket_id) if method == "DELETE" else buckets[bucket_id]

    def _accept(self, key: str) -> bool:
        now = time.monotonic()
        recent = self._accepted[key] = [moment for moment in self._accepted[key] if now - moment < 1]
        if len(recent) >= self.rate:
            return False
        recent.append(now)
        return True


class _Handler(BaseHTTPRequestHandler):
    server: Service

    def do_GET(self) -> None:
        self._serve(dict(parse_qsl(urlsplit(self.path).query)).get("tag"))

    def do_DELETE(self) -> None:
        self._serve(None)

    def do_POST(self) -> None:
        try:
            tag = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))))["tag"]
        except ValueError, KeyError, TypeError:
            self._send(400, {"error": "the body must be a JSON object with a tag"})
        else:
            self._serve(str(tag))

    def _serve(self, tag: str | None) -> None:
        key = self.headers.get("Authorization", "").removeprefix("Bearer ")
        with self.server.lock:
            status, body = self.server.respond(key, self.command, urlsplit(self.path).path, tag)
        if status == 201:
            time.sleep(self.server.delay)
        self._send(status, body)

    def _send(self, status: int, body: Any) -> None:
        with contextlib.suppress(ConnectionError):  # the client may have been killed
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            if status == 429:
                self.send_header("Retry-After", "1")
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

    def log_message(self, format: str, *args: Any) -> None:
        """Keep requests out of the operator's log."""


def start() -> str:
    """Serve on a free port until the process ends, and return the URL."""
    service = Service()
    threading.Thread(target=service.serve_forever, name="storage service", daemon=True).start()
    return service.url


def main() -> None:
    """Run the service on its own."""
    parser = argparse.ArgumentParser(description="Simulate a storage service on loopback.")
    parser.add_argument("--port", type=int, default=8333, help="the port; 0 chooses a free one")
    parser.add_argument("--rate", type=int, default=10, help="requests a second for each account")
    parser.add_argument("--delay", type=float, default=0, help="seconds between a creation and its response")
    with Service(**vars(parser.parse_args())) as service, contextlib.suppress(KeyboardInterrupt):
        print(service.url, flush=True)
        service.serve_forever()


if __name__ == "__main__":
    main()
