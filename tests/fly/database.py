"""Managed Postgres: PostgreSQL behind PgBouncer in session mode, with TLS and a name that has only an IPv6 address."""

import shutil
import signal
from pathlib import Path

from host import IS_ROOT, give, run, start, wait_for
from launcher import postgres_programs
from network import Network

PASSWORD = "p@ss/word"
AS_POSTGRES = {"user": "postgres", "group": "postgres", "extra_groups": [], "cwd": "/"} if IS_ROOT else {}


def program(name: str) -> Path:
    return postgres_programs() / name


class Database:
    """A new cluster in `region`. With `backup`, it is a physical copy, as after `fly mpg restore`."""

    def __init__(self, folder: Path, network: Network, number: int, region: str, backup: Path | None = None):
        self.number = number
        self.folder = folder / f"database{number}"
        self.folder.mkdir()
        for file in ["key.pem", "certificate.pem"]:
            shutil.copy(folder / file, self.folder)
        give(self.folder, "postgres:")
        self.start_server(backup)
        self.address = f"fdaa:0:1:0:1::{number}"
        network.add_address(self.address, region)
        self.start_pooler()
        name = f"pgbouncer.cluster{number}.flympg.net"
        network.resolver.hosts[name] = self.address
        # The form that `fly mpg attach` sets: without a port and without sslmode.
        self.url = f"postgresql://fly-user:p%40ss%2Fword@{name}/fly-db"

    def start_server(self, backup: Path | None) -> None:
        data = self.folder / "data"
        if backup:
            run("cp", "-a", backup, data)
            run("touch", data / "recovery.signal", **AS_POSTGRES)
        else:
            run(program("initdb"), "--no-sync", "--auth=trust", "--encoding=UTF8", "--locale=C", data, **AS_POSTGRES)
        options = ["--listen_addresses=", "--fsync=off", "--shared_buffers=32MB", "--restore_command=false"]
        command = [program("postgres"), "-D", data, "-k", self.folder, *options]
        self.server = start(f"postgres{self.number}", *command, **AS_POSTGRES)
        status = data / "postmaster.pid"
        wait_for("PostgreSQL starts", lambda: "ready" in status.read_text())
        wait_for("PostgreSQL accepts writes", lambda: self.sql("SELECT pg_is_in_recovery()", "postgres") == "f")
        if not backup:
            self.sql('CREATE ROLE "fly-user" LOGIN', "postgres")
            self.sql('CREATE DATABASE "fly-db" OWNER "fly-user"', "postgres")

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
        wait_for(
            "PgBouncer listens", lambda: f"[{self.address}]:5432" in run("ss", "--listening", "--tcp", "--numeric")
        )

    def stop_pooler(self) -> None:
        """Ends all connections to the database. New ones are refused."""
        self.pooler.kill()
        self.pooler.wait()

    def sql(self, statement: str, database: str = "fly-db") -> str:
        return run(program("psql"), "-XAtc", statement, "-h", self.folder, database, **AS_POSTGRES).strip()

    def back_up(self) -> Path:
        backup = self.folder / "backup"
        run(program("pg_basebackup"), "--checkpoint=fast", "--no-sync", "-h", self.folder, "-D", backup, **AS_POSTGRES)
        return backup

    def restore(self, backup: Path) -> None:
        """Continues from a backup at the same address, as after a failover to a standby that lags."""
        self.destroy()
        shutil.rmtree(self.folder / "data")
        self.start_server(backup)
        self.start_pooler()

    def destroy(self) -> None:
        self.stop_pooler()
        self.server.send_signal(signal.SIGQUIT)
        self.server.wait()
