//! The Admin and status listeners of the node in a prefix. A node records them there, so that commands find it without
//! its settings.

use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tidegate_base::durable_file;
use tidegate_base::file_writer::FileWriter;
use tidegate_base::write_watch::HANG_TIME;
use tidegate_core::listen::held_sockets::NodeSocket;

use crate::node::process::pid_file;
use crate::node::process::ports;
use crate::settings::listen::{self, ListenEntry};
use crate::settings::table::PROPERTIES;
use crate::settings::{Settings, value};

/// The first listener of each kind without TLS and with it, as reachable from this machine.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LocalListeners {
    pub admin: Option<SocketAddr>,
    pub status: Option<SocketAddr>,
    /// Only of a node that runs in the prefix, so that no other process can have these ports.
    pub admin_tls: Option<SocketAddr>,
    pub status_tls: Option<SocketAddr>,
}

#[derive(Serialize, Deserialize)]
struct ListenerRecord {
    /// The process that wrote the record. The record of another process is outdated.
    pid: u32,
    listeners: LocalListeners,
    /// Earlier releases do not record them.
    sockets: Option<Vec<NodeSocket>>,
}

impl LocalListeners {
    /// Returns the listeners to which a command sends requests. Those that the node in the prefix recorded win, unless
    /// the settings name other listeners and the prefix is not from the command line.
    pub(crate) fn find(settings: &Settings, has_prefix_option: bool) -> Result<Self, String> {
        let prefix = &settings.node.prefix;
        let are_default = is_default("admin_listen", &settings.admin.listen)
            && is_default("status_listen", &settings.admin.status_listen);
        let pid = pid_file::running(prefix);
        // Another user's prefix cannot be read, but a node may run in it.
        if has_prefix_option && are_default && pid.is_none() && path(prefix).try_exists().is_ok() {
            return Err(pid_file::not_running(prefix, "tidegate is not running in"));
        }
        let recorded = pid.and_then(|pid| recorded(prefix, pid)).map(|it| it.listeners);
        let named = Self::of(settings);
        let recorded = recorded.filter(|recorded| has_prefix_option || are_default || *recorded == named);
        Ok(recorded.unwrap_or(Self { admin_tls: None, status_tls: None, ..named }))
    }

    /// Returns all sockets of the process `pid`, if it has recorded them.
    pub(crate) fn sockets(prefix: &Path, pid: u32) -> Option<Vec<NodeSocket>> {
        recorded(prefix, pid)?.sockets
    }

    /// Records the listeners of this process, which holds the lock of the prefix.
    pub(crate) fn record(settings: &Settings) -> std::io::Result<()> {
        let path = path(&settings.node.prefix);
        let sockets = Some(ports::sockets(settings));
        let record = ListenerRecord { pid: std::process::id(), listeners: Self::of(settings), sockets };
        let content = serde_json::to_vec(&record)?;
        let pending = FileWriter::default().submit(path.clone(), move || durable_file::replace(&path, &content));
        pending.wait_blocking(HANG_TIME)
    }

    fn of(settings: &Settings) -> Self {
        let [admin, admin_tls] = [false, true].map(|has_tls| local_address(&settings.admin.listen, has_tls));
        let [status, status_tls] = [false, true].map(|has_tls| local_address(&settings.admin.status_listen, has_tls));
        Self { admin, status, admin_tls, status_tls }
    }
}

fn recorded(prefix: &Path, pid: u32) -> Option<ListenerRecord> {
    serde_json::from_slice(&fs::read(path(prefix)).ok()?).ok().filter(|record: &ListenerRecord| record.pid == pid)
}

fn path(prefix: &Path) -> PathBuf {
    prefix.join("pids").join("listeners.json")
}

fn is_default(name: &str, entries: &[ListenEntry]) -> bool {
    let property = PROPERTIES.iter().find(|property| property.name == name);
    property.is_some_and(|property| listen::parse(name, &value::items(property.default)).as_deref() == Ok(entries))
}

fn local_address(listen: &[ListenEntry], has_tls: bool) -> Option<SocketAddr> {
    let first = listen.iter().find(|entry| entry.ssl() == has_tls)?;
    let mut address = first.addresses().ok()?.first()?.socket;
    if address.ip().is_unspecified() {
        let loopback = if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
        address.set_ip(loopback);
    }
    Some(address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::raw::SettingsSources;

    fn settings(prefix: &Path, admin_listen: &str) -> Settings {
        Settings::load(&SettingsSources {
            environment: [("KONG_ADMIN_LISTEN".to_owned(), admin_listen.to_owned())].into(),
            file: None,
            prefix: Some(prefix.display().to_string()),
            read_file: &|_| Err(std::io::ErrorKind::NotFound.into()),
        })
        .unwrap()
    }

    #[test]
    fn the_listeners_of_the_running_node_win_unless_the_settings_name_others() {
        let folder = tempfile::tempdir().unwrap();
        let port = |admin_listen: &str, has_prefix_option: bool| {
            let found = LocalListeners::find(&settings(folder.path(), admin_listen), has_prefix_option);
            found.ok().map(|listeners| listeners.admin.unwrap().port())
        };
        let ports = || [port("", true), port("", false), port("127.0.0.1:2", true), port("127.0.0.1:2", false)];
        assert_eq!(ports(), [None, Some(8001), Some(2), Some(2)]);
        let _lock = pid_file::lock(folder.path()).unwrap();
        assert_eq!(ports(), [Some(8001), Some(8001), Some(2), Some(2)], "a node of a release without the record");
        LocalListeners::record(&settings(folder.path(), "0.0.0.0:3 ssl, 0.0.0.0:1")).unwrap();
        assert_eq!(ports(), [Some(1), Some(1), Some(1), Some(2)]);
        assert!(recorded(folder.path(), std::process::id() + 1).is_none());

        let tls = |listen| LocalListeners::find(&settings(folder.path(), listen), false).unwrap().admin_tls;
        assert_eq!([tls("0.0.0.0:3 ssl, 0.0.0.0:1"), tls("0.0.0.0:4 ssl")], ["127.0.0.1:3".parse().ok(), None]);
        let released = r#"{"pid":PID,"listeners":{"admin":"127.0.0.1:5","status":null}}"#;
        fs::write(path(folder.path()), released.replace("PID", &std::process::id().to_string())).unwrap();
        assert_eq!((port("", true), LocalListeners::sockets(folder.path(), std::process::id())), (Some(5), None));
    }
}
