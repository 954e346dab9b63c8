//! Limits the memory of a node with a cgroup of version 1 or 2.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::harness::process::Node;

const V1_ROOT: &str = "/sys/fs/cgroup/memory";
const V2_ROOT: &str = "/sys/fs/cgroup";

/// A cgroup without swap. It is removed when it is dropped, which succeeds only after its processes have ended.
pub struct MemoryCgroup {
    folder: PathBuf,
}

impl MemoryCgroup {
    pub fn create(name: &str, limit_bytes: u64) -> io::Result<Self> {
        let memberships = fs::read_to_string("/proc/self/cgroup")?;
        let name = format!("tidegate-bench-{}-{name}", std::process::id());
        let limit = limit_bytes.to_string();

        if let Some(own) = own_cgroup(&memberships, "memory") {
            let cgroup = Self::at(Path::new(V1_ROOT).join(own).join(name))?;
            cgroup.set("memory.limit_in_bytes", &limit)?;
            cgroup.set("memory.swappiness", "0")?;
            return Ok(cgroup);
        }

        // In version 2, a cgroup with processes cannot give controllers to children, so the new one is a sibling.
        let own = own_cgroup(&memberships, "").ok_or_else(|| io::Error::other("this process is in no cgroup"))?;
        let parent = own.parent().unwrap_or(own);
        let cgroup = Self::at(Path::new(V2_ROOT).join(parent).join(name))?;
        cgroup.set("memory.max", &limit)?;
        if cgroup.folder.join("memory.swap.max").exists() {
            cgroup.set("memory.swap.max", "0")?;
        }
        Ok(cgroup)
    }

    /// Makes each later process of the node join this cgroup before the program starts.
    pub fn confine(&self, node: &mut Node) {
        let processes = self.folder.join("cgroup.procs");
        let launcher = node.limits.as_deref().unwrap_or("true");
        node.limits = Some(format!("echo $$ > '{}' || exit; {launcher}", processes.display()));
    }

    fn at(folder: PathBuf) -> io::Result<Self> {
        fs::create_dir(&folder)?;
        Ok(Self { folder })
    }

    fn set(&self, file: &str, value: &str) -> io::Result<()> {
        fs::write(self.folder.join(file), value)
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.folder) {
            println!("cannot remove the cgroup {}: {error}", self.folder.display());
        }
    }
}

/// Returns the relative path of this process's cgroup for a controller. Version 2 has the empty name.
fn own_cgroup<'m>(memberships: &'m str, controller: &str) -> Option<&'m Path> {
    memberships.lines().find_map(|line| {
        let (_, membership) = line.split_once(':')?;
        let (controllers, path) = membership.split_once(":/")?;
        controllers.split(',').any(|name| name == controller).then_some(Path::new(path))
    })
}
