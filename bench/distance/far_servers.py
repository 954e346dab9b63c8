"""Starts real servers in the far namespace. Each method returns the URL."""

import sys
from dataclasses import dataclass
from pathlib import Path

from gateways import PORTS, Processes
from launcher import Process
from link import FAR, Link

PYTHON_SETTINGS = {"PYTHONDONTWRITEBYTECODE": "1", "PYTHONPATH": str(Path(__file__).resolve().parent)}


@dataclass
class FarServers:
    processes: Processes
    link: Link

    def cheroot(self, *options: str) -> str:
        port = next(PORTS)
        self.start(port, sys.executable, "-m", "cheroot", f"--bind={FAR}:{port}", *options, "service:application")
        return f"http://{FAR}:{port}"

    def uvicorn(self) -> str:
        port = next(PORTS)
        options = [f"--host={FAR}", f"--port={port}", "--limit-concurrency=40", "--lifespan=off"]
        self.start(port, sys.executable, "-m", "uvicorn", *options, "service:asgi_application")
        return f"http://{FAR}:{port}"

    def gunicorn(self, threads: int) -> str:
        port = next(PORTS)
        self.start(port, "gunicorn", f"--threads={threads}", f"--bind={FAR}:{port}", "service:application")
        return f"http://{FAR}:{port}"

    def apache(self) -> str:
        port = next(PORTS)
        names = ["mpm_event", "authz_core", "alias", "ssl"]
        modules = "\n".join(f"LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so" for name in names)
        configuration = f"""
            {modules}
            ServerName service.test
            ServerRoot {self.processes.folder}
            DefaultRuntimeDir .
            PidFile {port}.pid
            ErrorLog {port}.log
            Listen {FAR}:{port}
            MaxRequestWorkers 150
            SSLEngine on
            SSLCertificateFile {self.processes.certificate()}
            Redirect 200 /
            ErrorDocument 200 ok\n"""
        # Apache signals its whole process group when it stops.
        self.start(port, "setsid", "apache2", "-DFOREGROUND", "-f", self.processes.file(f"{port}.conf", configuration))
        return f"https://{FAR}:{port}"

    def nginx(self) -> tuple[str, Process]:
        """Also returns the master process. The server speaks HTTP/1.1 and HTTP/2."""
        port = next(PORTS)
        folder = self.processes.folder
        pem = self.processes.certificate()
        paths = "".join(f"{name}_temp_path {folder};" for name in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
        configuration = f"""
            daemon off; user root; pid {folder}/{port}.pid; error_log stderr; events {{}}
            http {{
              access_log off; {paths}
              ssl_protocols TLSv1.3; ssl_certificate {pem}; ssl_certificate_key {pem};
              server {{ listen {FAR}:{port} ssl http2; return 200 ok; }}
            }}"""
        master = self.start(port, "nginx", "-e", "stderr", "-c", self.processes.file(f"{port}.conf", configuration))
        return f"https://{FAR}:{port}", master

    def start(self, port: int, *command: str) -> Process:
        return self.processes.start([*self.link.far, *command], (FAR, port), PYTHON_SETTINGS)
