"""Starts nginx, HAProxy and tidegate, each with two workers and with keep-alive connections to one service."""

import itertools
import json
import os
import shutil
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from launcher import Process, start_node

PATH = f"{os.environ.get('PATH', '')}:/usr/sbin"
# The namespace is new, so all ports are free. The port after that of a node is its status listener.
PORTS = itertools.count(10_000, 2)


class Processes:
    """Starts programs that end with `stack`, and have their files in `folder`."""

    def __init__(self, folder: Path, stack: ExitStack):
        self.folder, self.stack = folder, stack

    def start(self, command: list[str], listens: tuple[str, int], settings: dict[str, str] | None = None) -> Process:
        host, port = listens
        process = Process(command, self.folder / f"{port}.log", env={"PATH": PATH} | (settings or {}))
        self.stack.enter_context(process).wait_for_port(port, host)
        return process

    def certificate(self) -> str:
        """Returns the path of a file with a certificate and its key."""
        pem = self.folder / "service.pem"
        if not pem.exists():
            key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=service.test"]
            subprocess.run(
                ["openssl", "req", "-x509", *key, "-keyout", pem, "-out", pem], check=True, capture_output=True
            )
        return str(pem)

    def file(self, name: str, text: str) -> str:
        (self.folder / name).write_text(text)
        return str(self.folder / name)

    def nginx(self, service: str) -> int:
        port, folder = next(PORTS), self.folder
        paths = "".join(f"{name}_temp_path {folder};" for name in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
        configuration = f"""
            worker_processes 2; daemon off; user root; pid {folder}/{port}.pid; error_log stderr; events {{}}
            http {{
              access_log off; {paths}
              upstream service {{ server {service}; keepalive 32; }}
              server {{
                listen 127.0.0.1:{port} reuseport;
                proxy_http_version 1.1; proxy_set_header Connection ""; proxy_ssl_protocols TLSv1.3;
                location / {{ proxy_pass https://service; }}
              }}
            }}"""
        self.start(["nginx", "-e", "stderr", "-c", self.file(f"{port}.conf", configuration)], ("127.0.0.1", port))
        return port

    def haproxy(self, service: str) -> int:
        port = next(PORTS)
        configuration = f"""
            global
              nbthread 2
              maxconn 100
            listen gateway
              mode http
              bind 127.0.0.1:{port}
              timeout connect 5s
              timeout client 60s
              timeout server 60s
              http-reuse always
              server service {service} ssl verify none\n"""
        self.start(["haproxy", "-db", "-f", self.file(f"{port}.cfg", configuration)], ("127.0.0.1", port))
        return port

    def tidegate(self, program: str, url: str, tags: Sequence[str] = (), **more_settings: object) -> int:
        port = next(PORTS)
        routes = [{"paths": ["/"], "strip_path": False}]
        settings = {
            "prefix": str(self.folder / str(port)),
            "database": "off",
            "declarative_config_string": json.dumps(
                {"_format_version": "3.0", "services": [{"name": "far", "url": url, "tags": tags, "routes": routes}]}
            ),
            "proxy_listen": f"127.0.0.1:{port} reuseport",
            "status_listen": f"127.0.0.1:{port + 1}",
            "admin_listen": "off",
            "admin_gui_listen": "off",
            "nginx_worker_processes": "2",
            **more_settings,
        }
        node = start_node(program, settings, log=self.folder / f"{port}.log")
        self.stack.enter_context(node).wait_for_port(port)
        return port


def is_installed(program: str) -> bool:
    if not shutil.which(program, path=PATH):
        print(f"{program} is not installed and will be omitted: see bench/README.md for the installation")
        return False
    return True
