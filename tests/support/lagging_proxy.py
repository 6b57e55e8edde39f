"""Provide an HTTP proxy to a test's API server that can hold back watch events."""

import contextlib
import http.client
import http.server
import threading

import yaml


class LaggingProxy(http.server.ThreadingHTTPServer):
    """Forward requests with the client's own credentials. Use it as a context manager."""

    request_queue_size = 128

    def __init__(self, api):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.api = api
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.held = ()
        self.released = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def kubeconfig(self, server, folder):
        """Write a copy of a server's kubeconfig that uses this proxy, and return its path."""
        kubeconfig = yaml.safe_load(server.kubeconfig.read_text())
        kubeconfig["clusters"][0]["cluster"] = {"server": self.url}
        (folder / "kubeconfig").write_text(yaml.safe_dump(kubeconfig))
        return folder / "kubeconfig"

    @contextlib.contextmanager
    def lagging(self, *plurals):
        """Delay the watch events of these resources until the block ends."""
        self.released.clear()
        self.held = plurals
        try:
            yield
        finally:
            self.released.set()


class _Handler(http.server.BaseHTTPRequestHandler):
    def forward(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        headers = {name: self.headers.get(name, "") for name in ("Authorization", "Content-Type")}
        path, _, query = self.path.partition("?")
        upstream = self.server.api.connect(timeout=600)
        with contextlib.closing(upstream), contextlib.suppress(OSError, http.client.HTTPException):
            upstream.request(self.command, self.path, body or None, headers)
            response = upstream.getresponse()
            self.send_response(response.status)
            self.end_headers()
            while chunk := response.read1():
                if "watch=" in query and path.endswith(self.server.held):
                    self.server.released.wait()
                self.wfile.write(chunk)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = forward

    def log_message(self, *_):
        pass
