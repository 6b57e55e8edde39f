"""Let a real API server reach a webhook's Service on a cluster without a pod network."""

import contextlib
import json
import select
import socket
import socketserver
import tempfile
import threading

ROUTING = "--enable-aggregator-routing"

# Reserved for documentation. The API server only names it to the proxy, which connects to loopback instead.
_ADDRESS = "192.0.2.1"


class _Tunnel(socketserver.BaseRequestHandler):
    def handle(self):
        head = b""
        while not head.endswith(b"\r\n\r\n") and (byte := self.request.recv(1)):
            head += byte
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.server.port)) as webhook:
            self.request.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            peers = {self.request: webhook, webhook: self.request}
            while data := (source := select.select(list(peers), [], [])[0][0]).recv(65536):
                peers[source].sendall(data)


@contextlib.contextmanager
def service_proxy(port):
    """Yield the kube-apiserver flag that sends all connections for Services to this port on loopback."""
    with (
        tempfile.TemporaryDirectory() as folder,
        socketserver.ThreadingUnixStreamServer(f"{folder}/socket", _Tunnel) as server,
    ):
        server.port, server.daemon_threads = port, True
        connection = {"proxyProtocol": "HTTPConnect", "transport": {"uds": {"udsName": server.server_address}}}
        configuration = {
            "apiVersion": "apiserver.k8s.io/v1beta1",
            "kind": "EgressSelectorConfiguration",
            "egressSelections": [{"name": "cluster", "connection": connection}],
        }
        with open(f"{folder}/egress.json", "w") as file:
            json.dump(configuration, file)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"--egress-selector-config-file={file.name}"
        finally:
            server.shutdown()


def add_endpoint(api, namespace, service):
    """Give a webhook's Service an endpoint, in the forms that old and new API servers read."""
    ports = [{"name": "webhook", "port": 9443}]
    metadata = {"name": service, "labels": {"kubernetes.io/service-name": service}}
    subsets = [{"addresses": [{"ip": _ADDRESS}], "ports": ports}]
    api.post(f"/api/v1/namespaces/{namespace}/endpoints", {"metadata": metadata, "subsets": subsets})
    endpoints = [{"addresses": [_ADDRESS], "conditions": {"ready": True}}]
    body = {"metadata": metadata, "addressType": "IPv4", "endpoints": endpoints, "ports": ports}
    api.post(f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices", body)
