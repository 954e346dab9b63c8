"""Starts nginx, as a service or as a gateway to compare with."""

from collections.abc import Sequence
from pathlib import Path

from kit.host import start
from kit.processes import Process


def start_nginx(name: str, folder: Path, main: str, http: str, enter: Sequence[str] = ()) -> Process:
    """`main` and `http` are the directives of these contexts. `enter` is put before the command."""
    uses = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
    temporary_paths = " ".join(f"{use}_temp_path {folder}/{name};" for use in uses)
    file = folder / f"{name}.conf"
    file.write_text(f"""
        daemon off;
        pid {folder}/{name}.pid;
        error_log stderr;
        events {{ worker_connections 32768; }}
        {main}
        http {{ {temporary_paths} {http} }}""")
    return start(name, *enter, "nginx", "-e", "stderr", "-c", file)
