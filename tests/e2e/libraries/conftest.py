"""Provide real services on loopback. Each fixture returns an empty service's URL, and a function that reads it."""

import concurrent.futures
import http.server
import threading

import pytest

from tests.e2e.shared_queue.postgres_server import postgres_server
from tests.e2e.shared_queue.redis_server import redis_server


@pytest.fixture(scope="module")
def database():
    import psycopg

    with postgres_server() as server, psycopg.connect(server.url(), autocommit=True) as connection:
        connection.execute("CREATE TABLE shops (name text PRIMARY KEY, size int)")
        connection.execute("SET lock_timeout = '60s'")
        yield server.url(), connection


@pytest.fixture
def postgres(database):
    url, connection = database
    connection.execute("TRUNCATE shops")
    return url, lambda: dict(connection.execute("SELECT * FROM shops").fetchall())


@pytest.fixture(scope="module")
def cache(tmp_path_factory):
    with redis_server(tmp_path_factory.mktemp("redis")) as server:
        yield server


@pytest.fixture
def redis(cache):
    cache.execute("FLUSHALL")
    return cache.url, lambda: {name.decode(): int(size) for name, size in cache.execute("HGETALL", "shops").items()}


@pytest.fixture
def web():
    sizes = {}

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_PUT(self):
            _, name, size = self.path.split("/")
            sizes[name] = int(size)
            self.send_response(204)
            self.end_headers()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", sizes.copy
        server.shutdown()


@pytest.fixture
def rpc():
    import grpc

    sizes = {}

    def put(request, context):
        name, size = request.decode().split("/")
        sizes[name] = int(size)
        return b"stored"

    methods = grpc.method_handlers_generic_handler("Shops", {"Put": grpc.unary_unary_rpc_method_handler(put)})
    with concurrent.futures.ThreadPoolExecutor(2) as threads:
        server = grpc.server(threads, [methods])
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()
        yield f"127.0.0.1:{port}", sizes.copy
        server.stop(0).wait()


@pytest.fixture
def files(tmp_path):
    return str(tmp_path), lambda: {file.name: int(file.read_text()) for file in tmp_path.iterdir()}
