//! Stores values that identify this node and its process in small files under `prefix`: the node id (used unless the
//! setting `node_id` or the id of the Fly Machine determines it), the id of the cluster, the key of the QUIC endpoint,
//! the incarnation, a number that grows with each start, and the credentials with which the node was last admitted.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use tidegate_base::durable_file;
use tidegate_base::file_writer::FileWriter;
use uuid::Uuid;

/// Returns the id of this node, a UUID that is stored in `prefix`. Creates it at the first start.
pub fn node_id(prefix: &Path) -> io::Result<String> {
    load_or_create_file(prefix, "node_id", is_uuid, || Uuid::new_v4().to_string())
}

/// Returns the id of the cluster that this node belongs to. At the first start, the node creates an id. If it later
/// joins an older cluster, it adopts the id of that cluster.
pub fn cluster_id(prefix: &Path) -> io::Result<String> {
    load_or_create_file(prefix, "cluster_id", is_uuid, || Uuid::now_v7().to_string())
}

/// Replaces the stored id of the cluster.
pub fn store_cluster_id(prefix: &Path, id: &str) -> io::Result<()> {
    store_line(prefix, "cluster_id", id)
}

/// Returns the fingerprint of the credentials with which this node was last admitted to its cluster.
pub fn admission(prefix: &Path) -> Option<String> {
    fs::read_to_string(prefix.join("admitted")).ok().map(|text| text.trim().to_owned()).filter(|text| is_uuid(text))
}

/// Replaces the fingerprint that `admission` returns.
pub fn store_admission(prefix: &Path, fingerprint: &str) -> io::Result<()> {
    store_line(prefix, "admitted", fingerprint)
}

/// Returns the random key from which this node's QUIC endpoint derives its connection ids and stateless resets. It is
/// kept across restarts, so that peers notice at once that the process restarted.
pub fn endpoint_key(prefix: &Path) -> io::Result<String> {
    let create = || format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple());
    load_or_create_file(prefix, "endpoint_key", |text| text.len() == 64, create)
}

/// Returns the incarnation of this process, a number that increases with each start: the current Unix time in ms, or
/// the previous incarnation plus 1 if the clock was set back.
pub fn incarnation(prefix: &Path, now_ms: u64) -> io::Result<u64> {
    let path = prefix.join("incarnation");
    let last = fs::read_to_string(&path).ok().and_then(|text| text.trim().parse::<u64>().ok());
    let incarnation = last.map_or(now_ms, |last| now_ms.max(last.saturating_add(1)));
    // Overwriting needs no free space.
    let overwrite = |_| {
        let file = fs::File::options().write(true).open(&path)?;
        file.write_all_at(format!("{incarnation}\n").as_bytes(), 0).and_then(|()| file.sync_data())
    };
    match store_incarnation(prefix, incarnation).or_else(overwrite) {
        // Without the file, only the clock gives the next process a greater number.
        Err(error) if incarnation > now_ms => Err(io::Error::new(
            error.kind(),
            format!("{error}, and the clock is behind an earlier start: make the file writable, or set the clock"),
        )),
        _ => Ok(incarnation),
    }
}

/// Stores the incarnation again until that succeeds, so that a prefix is a problem for as long as it is unwritable.
pub(crate) fn keep_incarnation(prefix: &Path, incarnation: u64) {
    let prefix = prefix.to_owned();
    FileWriter::default().submit(prefix.join("incarnation"), move || store_incarnation(&prefix, incarnation));
}

fn store_incarnation(prefix: &Path, incarnation: u64) -> io::Result<()> {
    store_line(prefix, "incarnation", &incarnation.to_string())
}

fn is_uuid(text: &str) -> bool {
    text.parse::<Uuid>().is_ok_and(|id| id.to_string() == text)
}

/// Returns the line in a file. If the file is missing or invalid, writes a new one with the line that `create` returns.
fn load_or_create_file(
    prefix: &Path,
    name: &str,
    is_valid: impl Fn(&str) -> bool,
    create: impl FnOnce() -> String,
) -> io::Result<String> {
    let stored = fs::read_to_string(prefix.join(name)).ok().map(|text| text.trim().to_owned());
    if let Some(text) = stored.filter(|text| is_valid(text)) {
        return Ok(text);
    }
    let text = create();
    store_line(prefix, name, &text)?;
    Ok(text)
}

fn store_line(prefix: &Path, name: &str, line: &str) -> io::Result<()> {
    durable_file::replace_in_folder(&prefix.join(name), format!("{line}\n").as_bytes())
}

/// Returns the host name of the machine.
pub fn hostname() -> String {
    let kernel = fs::read_to_string("/proc/sys/kernel/hostname").ok().map(|name| name.trim().to_owned());
    kernel.filter(|name| !name.is_empty()).unwrap_or_else(|| "localhost".to_owned())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn cluster_id_and_endpoint_key_are_random_and_survive_restarts() {
        let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for read in [cluster_id, endpoint_key] {
            let first = read(one.path()).unwrap();
            assert_eq!(read(one.path()).unwrap(), first);
            assert_ne!(read(other.path()).unwrap(), first);
        }
        let adopted = cluster_id(other.path()).unwrap();
        store_cluster_id(one.path(), &adopted).unwrap();
        assert_eq!(cluster_id(one.path()).unwrap(), adopted);
    }

    #[test]
    fn files_are_readable_by_their_owner_only() {
        let folder = tempfile::tempdir().unwrap();
        endpoint_key(folder.path()).unwrap();
        let mode = fs::metadata(folder.path().join("endpoint_key")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn incarnation_increases_even_if_the_clock_goes_back() {
        let folder = tempfile::tempdir().unwrap();
        let next = |now_ms| incarnation(folder.path(), now_ms).unwrap();
        assert_eq!((next(1_000), next(2_000), next(1_500), next(2_001)), (1_000, 2_000, 2_001, 2_002));
        fs::write(folder.path().join("incarnation"), "garbage").unwrap();
        assert_eq!(next(3_000), 3_000);
    }

    #[test]
    fn incarnation_increases_if_no_file_can_be_created() {
        let folder = tempfile::tempdir().unwrap();
        let next = |now_ms| incarnation(folder.path(), now_ms).unwrap();
        assert_eq!(next(2_000), 2_000);
        fs::create_dir(folder.path().join("incarnation.new")).unwrap();
        assert_eq!([3_000, 1_000, 1_000].map(next), [3_000, 3_001, 3_002]);
    }

    #[test]
    fn node_id_survives_restarts_and_an_invalid_file_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let first = node_id(folder.path()).unwrap();
        assert_eq!(node_id(folder.path()).unwrap(), first);
        fs::write(folder.path().join("node_id"), "../../etc").unwrap();
        assert!(node_id(folder.path()).unwrap().parse::<Uuid>().is_ok());
    }
}
