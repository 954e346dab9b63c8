//! Copies of databases and servers, made with PostgreSQL's own programs: dumps, base backups and streaming standbys.

use std::process::Command;

use crate::harness::postgres::{Database, PASSWORD, Server, USER, command, give_to_postgres_user, output};

impl Database {
    /// Returns the SQL script that `pg_dump` prints with these options.
    pub fn dump(&self, options: &[&str]) -> String {
        output(client("pg_dump", self.port).args(options).arg(&self.name))
    }
}

impl Server {
    /// Starts an independent server from a base backup. It has the same system identifier and timeline as this one.
    pub fn start_from_base_backup(&self) -> Server {
        self.copy(self.database("postgres").port, &[])
    }

    /// Starts a standby that streams the changes of this server from `port`, which may be that of a forwarder.
    pub fn start_standby(&self, port: u16) -> Server {
        self.copy(port, &["--write-recovery-conf"])
    }

    /// Makes a standby a primary, and waits until it accepts writes.
    pub fn promote(&self) {
        assert_eq!(self.database("postgres").sql("SELECT pg_promote()"), "t");
    }

    fn copy(&self, port: u16, options: &[&str]) -> Server {
        let directory = tempfile::Builder::new().prefix("tidegate-pg").tempdir().unwrap();
        give_to_postgres_user(directory.path());
        let mut backup = client("pg_basebackup", port);
        backup.args(["--checkpoint=fast", "--no-sync", "--no-manifest"]).args(options);
        output(backup.arg("--pgdata").arg(directory.path().join("data")));
        self.start_copy(directory)
    }
}

fn client(program: &str, port: u16) -> Command {
    let mut client = command(program);
    client.args(["--host", "127.0.0.1", "--username", USER, "--port", &port.to_string()]);
    client.env("PGPASSWORD", PASSWORD).env("PGSSLMODE", "disable");
    client
}
