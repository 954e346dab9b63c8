//! Tries the log files and the hosts file that the settings name, and leaves the file system as it was.

use std::fs::{self, OpenOptions};
use std::io;
use std::path::Path;

use tidegate_core::listen::access_log::LogTarget;
use tidegate_proxy::upstream::dns_options::DnsOptions;

use crate::settings::Settings;

impl Settings {
    /// Returns the logs that are files, each with the name of its setting.
    pub(crate) fn log_files(&self) -> impl Iterator<Item = (&'static str, &Path)> {
        let logs = [
            ("proxy_error_log", &self.logs.error),
            ("proxy_access_log", &self.logs.proxy_access),
            ("admin_access_log", &self.logs.admin_access),
            ("admin_gui_access_log", &self.console.access_log),
            ("status_access_log", &self.logs.status_access),
        ];
        let of_streams = self.streams.as_ref().map(|streams| ("proxy_stream_access_log", &streams.access_log));
        logs.into_iter().chain(of_streams).filter_map(|(name, target)| {
            let LogTarget::File(path) = target else { return None };
            Some((name, path.as_path()))
        })
    }

    /// Returns an error for each log that cannot be written, and for a given hosts file that cannot be read.
    pub(crate) fn file_problems(&self) -> Vec<String> {
        let of_logs = self.log_files().filter_map(|(name, path)| {
            Some(format!("{name}: cannot open the log file {}: {}", path.display(), try_append(path).err()?))
        });
        let hosts = Some(&self.proxy.upstream.dns.hosts_file).filter(|path| **path != DnsOptions::default().hosts_file);
        let of_hosts = hosts.and_then(|path| {
            let error = fs::read(path).err()?;
            Some(format!("dns_hostsfile or resolver_hosts_file: cannot read {}: {error}", path.display()))
        });
        of_logs.chain(of_hosts).collect()
    }
}

/// Finds out whether a node can append to the file, after it has created the missing folders.
pub(crate) fn try_append(path: &Path) -> io::Result<()> {
    match fs::metadata(path) {
        Ok(found) if found.is_file() || found.is_dir() => OpenOptions::new().append(true).open(path).map(drop),
        // Opening a named pipe waits for its reader.
        Ok(_) => Ok(rustix::fs::access(path, rustix::fs::Access::WRITE_OK)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            // Permissions do not show whether a file system such as `/proc` accepts new entries.
            let folder = path.ancestors().find(|folder| folder.exists()).unwrap_or(Path::new("."));
            let probe = folder.join(format!(".tidegate-check-{}", uuid::Uuid::new_v4()));
            fs::create_dir(&probe).and_then(|()| fs::remove_dir(&probe))
        }
        Err(error) => Err(error),
    }
}
