"""Lets the node pull the images that images.sh has written. Each name is a directory in the OCI image layout."""

import json
import re
import shutil
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

REQUEST = re.compile(r"/v2/(\w+)/(?:manifests|blobs)/([\w:]+)")
MANIFEST = "application/vnd.oci.image.manifest.v1+json"


class Registry(ThreadingHTTPServer):
    def __init__(self, address: tuple[str, int], images: Path) -> None:
        super().__init__(address, Handler)
        self.images = images

    def find(self, name: str, reference: str) -> Path | None:
        """Returns the file of a tag or a digest."""
        layout = self.images / name
        for manifest in json.loads((layout / "index.json").read_text())["manifests"]:
            if manifest.get("annotations", {}).get("org.opencontainers.image.ref.name") == reference:
                reference = manifest["digest"]

        file = layout / "blobs" / reference.replace(":", "/")
        return file if file.is_file() else None


class Handler(BaseHTTPRequestHandler):
    server: Registry

    def do_HEAD(self) -> None:
        self._send_headers()

    def do_GET(self) -> None:
        if file := self._send_headers():
            with file.open("rb") as content:
                shutil.copyfileobj(content, self.wfile)

    def _send_headers(self) -> Path | None:
        request = REQUEST.match(self.path)
        file = self.server.find(request[1], request[2]) if request else None
        if not file:
            self.send_error(404)
            return None

        self.send_response(200)
        self.send_header("Content-Type", MANIFEST if "/manifests/" in self.path else "application/octet-stream")
        self.send_header("Content-Length", str(file.stat().st_size))
        self.send_header("Docker-Content-Digest", f"sha256:{file.name}")
        self.end_headers()
        return file
