//! Nodes behind PgBouncer, in session mode and in transaction mode.

use std::fs::{self, File};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use serde_json::json;
use tempfile::TempDir;

use crate::commands::command::check;
use crate::harness::postgres::{Database, Server, run_as_postgres_user};
use crate::harness::process::{Node, Running, START_LIMIT, free_address, start_all};
use crate::harness::tools;

const NO_NOTIFICATIONS: &str = "a pooler in transaction mode delivers no notifications";

/// PgBouncer in front of an empty database, with its defaults for everything but the mode.
struct Pooler {
    _process: Running,
    folder: TempDir,
    direct: Database,
    pooled: Database,
}

impl Pooler {
    fn start(mode: &str) -> Self {
        let mut command = Command::new(tools::program("pgbouncer"));
        let direct = Server::shared().create_empty_database();
        let (folder, address, options) = (tempfile::tempdir().unwrap(), free_address(), direct.options());
        let (users, settings) = (folder.path().join("users"), folder.path().join("pgbouncer.ini"));
        fs::write(&users, format!("\"{}\" \"{}\"\n", options.user, options.password.unwrap())).unwrap();
        let text = format!(
            "[databases]\n* = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\n\
             unix_socket_dir =\nauth_type = scram-sha-256\nauth_file = {}\npool_mode = {mode}\n",
            direct.port,
            address.port(),
            users.display()
        );
        fs::write(&settings, text).unwrap();
        for path in [folder.path(), &users, &settings] {
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        command.arg(settings).stderr(File::create(folder.path().join("log")).unwrap());
        run_as_postgres_user(&mut command);
        let pooled = Database { port: address.port(), name: direct.name.clone() };
        let pooler = Self { _process: Running(command.spawn().unwrap()), folder, direct, pooled };
        let mut node = pooler.node();
        node.wait_for("PgBouncer does not listen", START_LIMIT, |_| TcpStream::connect(address).is_ok());
        check(&node, "migrations bootstrap", 0, "Database is up-to-date", "");
        check(&node, "migrations up", 0, "already up-to-date", "");
        pooler
    }

    fn node(&self) -> Node {
        Node::new([("database", "postgres"), ("database_url", &self.pooled.url()), ("log_level", "info")])
    }

    /// Starts two nodes that form no cluster, so that changes travel only through the database.
    fn nodes(&self) -> [Node; 2] {
        let mut nodes = [self.node(), self.node()];
        start_all(&mut nodes);
        nodes
    }

    /// Writes on both nodes at once, and checks that both get all changes and that PgBouncer logs no complaint.
    fn exchange_writes(&self, nodes: &mut [Node; 2]) {
        std::thread::scope(|scope| {
            for (at, node) in nodes.iter().enumerate() {
                let write =
                    move |count| node.admin_ok("POST", "/consumers", &json!({"username": format!("{at}-{count}")}));
                scope.spawn(move || (0..10).for_each(|count| _ = write(count)));
            }
        });
        for node in nodes.iter_mut() {
            node.wait_for("changes are missing", START_LIMIT, |node| {
                let listed = node.get(node.admin, "/consumers").unwrap().json().unwrap();
                listed["data"].as_array().unwrap().len() == 20
            });
        }
        check(&nodes[0], "config db_export -", 0, "username: ", "Exported 20 entities");
        let log = fs::read_to_string(self.folder.path().join("log")).unwrap();
        assert!(!log.contains("WARNING") && !log.contains("ERROR"), "{log}");
    }
}

mod interop {
    use super::*;

    #[test]
    fn nodes_listen_for_changes_in_session_mode() {
        let pooler = Pooler::start("session");
        let mut nodes = pooler.nodes();
        // After 10 s, the last query of a listening session is its periodic check.
        let listening = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() \
                         AND (query LIKE 'LISTEN%' \
                         OR query LIKE 'SELECT pg_backend_pid()%' AND query_start - backend_start > '9 s')";
        nodes[0].wait_for("no node listens", START_LIMIT, |_| pooler.direct.sql(listening) != "0");
        pooler.exchange_writes(&mut nodes);
        assert!(nodes.iter().all(|node| !node.log().contains(NO_NOTIFICATIONS)));
    }

    #[test]
    fn nodes_poll_for_changes_in_transaction_mode() {
        let pooler = Pooler::start("transaction");
        let mut nodes = pooler.nodes();
        for node in &mut nodes {
            node.wait_for("the mode is not detected", START_LIMIT, |node| node.log().contains(NO_NOTIFICATIONS));
        }
        pooler.exchange_writes(&mut nodes);
        let left = "SELECT current_setting('search_path'), current_setting('lock_timeout'), \
                    (SELECT count(*) FROM pg_listening_channels())";
        assert_eq!(pooler.pooled.sql(left), "\"$user\", public|0|0", "other clients get the sessions unchanged");
    }
}
