"""Starts PostgreSQL: alone, or as Managed Postgres of Fly.io."""

import os
import shutil
import signal
from pathlib import Path
from typing import Any

from kit.host import IS_ROOT, create_certificate, give, log_path, start
from kit.network import Network
from kit.processes import Process, run, wait_for

PASSWORD = "p@ss/word"
AS_POSTGRES: dict[str, Any] = (
    {"user": "postgres", "group": "postgres", "extra_groups": [], "cwd": "/"} if IS_ROOT else {}
)


class Postgres:
    """A server with its files and its Unix socket in `folder`. With `backup`, it is a physical copy."""

    def __init__(
        self,
        folder: Path,
        log: Path,
        address: str = "",
        port: int = 5432,
        host_auth: str = "scram-sha-256",
        backup: Path | None = None,
    ):
        self.folder = folder
        self.socket = ["-h", folder, "-p", port]
        folder.mkdir(exist_ok=True)
        give(folder, "postgres:")

        data = folder / "data"
        if backup:
            run("cp", "-a", backup, data)
            run("touch", data / "recovery.signal", **AS_POSTGRES)
        else:
            run_tool("initdb", "--no-sync", "--auth=trust", "--encoding=UTF8", "--locale=C", data)
            rules = f"local all all trust\nlocal replication all trust\nhost all all all {host_auth}\n"
            (data / "pg_hba.conf").write_text(rules)

        command = [postgres_programs() / "postgres", "-D", data, "-k", folder, "-h", address, "-p", port]
        options = ["--fsync=off", "--shared_buffers=32MB", "--restore_command=false"]
        self.process = Process([*command, *options], log, **AS_POSTGRES)
        wait_for("PostgreSQL starts", lambda: "ready" in (data / "postmaster.pid").read_text())
        wait_for("PostgreSQL accepts writes", lambda: self.sql("SELECT pg_is_in_recovery()") == "f")

    def add_database(self, name: str, owner: str, password: str) -> None:
        self.sql(f"CREATE ROLE \"{owner}\" LOGIN PASSWORD '{password}'")
        self.sql(f'CREATE DATABASE "{name}" OWNER "{owner}"')

    def sql(self, statements: str, database: str = "postgres", user: str | None = None) -> str:
        """By default, the superuser runs the statements."""
        as_user = ["-U", user] if user else []
        return run_tool("psql", "-XAtc", statements, *self.socket, *as_user, database).strip()

    def back_up(self) -> Path:
        backup = self.folder / "backup"
        run_tool("pg_basebackup", "--checkpoint=fast", "--no-sync", *self.socket, "-D", backup)
        return backup

    def destroy(self) -> None:
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()
        shutil.rmtree(self.folder / "data")


class Database:
    """Managed Postgres: a server behind PgBouncer in session mode, with TLS and a name that has only an IPv6 address."""

    def __init__(self, folder: Path, network: Network, number: int, region: str, backup: Path | None = None):
        """With `backup`, it is as after `fly mpg restore`."""
        name = f"pgbouncer.cluster{number}.flympg.net"
        self.address = network.add_server(name, region)
        # The form that `fly mpg attach` sets: without a port and without sslmode.
        self.url = f"postgresql://fly-user:p%40ss%2Fword@{name}/fly-db"
        self.number = number
        self.folder = folder / f"database{number}"
        self.folder.mkdir()
        create_certificate(self.folder)
        self.start_server(backup)
        self.start_pooler()

    def start_server(self, backup: Path | None) -> None:
        self.server = Postgres(self.folder, log_path(f"postgres{self.number}"), backup=backup)
        if not backup:
            self.server.add_database("fly-db", "fly-user", PASSWORD)

    def start_pooler(self) -> None:
        (self.folder / "users").write_text(f'"fly-user" "{PASSWORD}"\n')
        (self.folder / "pgbouncer.ini").write_text(f"""
[databases]
fly-db = host={self.folder}
[pgbouncer]
listen_addr = {self.address}
listen_port = 5432
unix_socket_dir =
pool_mode = session
default_pool_size = 50
auth_type = scram-sha-256
auth_file = {self.folder}/users
client_tls_sslmode = require
client_tls_key_file = {self.folder}/key.pem
client_tls_cert_file = {self.folder}/certificate.pem
""")
        self.pooler = start(f"pgbouncer{self.number}", "pgbouncer", self.folder / "pgbouncer.ini", **AS_POSTGRES)
        self.pooler.wait_for_port(5432, self.address)

    def stop_pooler(self) -> None:
        """Ends all connections to the database. New ones are refused."""
        self.pooler.kill()
        self.pooler.wait()

    def sql(self, statements: str) -> str:
        return self.server.sql(statements, "fly-db")

    def restore(self, backup: Path) -> None:
        """Continues from a backup at the same address, as after a failover to a standby that lags."""
        self.destroy()
        self.start_server(backup)
        self.start_pooler()

    def destroy(self) -> None:
        self.stop_pooler()
        self.server.destroy()


def postgres_programs() -> Path:
    """Returns the folder of PostgreSQL's programs: `PG_BIN`, that of `initdb` in `PATH`, or Debian's newest."""
    if folder := os.environ.get("PG_BIN"):
        return Path(folder).resolve()
    if initdb := shutil.which("initdb"):
        return Path(initdb).resolve().parent

    installed = list(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    assert installed, "PostgreSQL is missing: install it, or set PG_BIN to the folder of initdb"
    return max(installed, key=lambda path: float(path.parts[-3])).parent


def run_tool(name: str, *arguments: object) -> str:
    return run(postgres_programs() / name, *arguments, **AS_POSTGRES)
