//! Identifies the build of the running program, so that two builds of one version can be told apart.
//!
//! Not by a build script, which would need a git checkout and would rebuild the crate after each commit. The linker
//! writes a hash of the program into it, the ELF build id.

use std::fs::File;
use std::io::{self, Read};
use std::sync::LazyLock;

use aws_lc_rs::digest::{Context, SHA256};
use tidegate_base::hex::hex;

/// Number of bytes of the id that are shown.
const ID_BYTES: usize = 4;
/// Maximum number of characters of the commit that are shown.
const COMMIT_CHARS_MAX: usize = 12;
/// Number of bytes read at a time. Linkers put the build id into the first page, which core dumps contain.
const CHUNK_BYTES: u64 = 16 << 10;
/// The ELF note type `NT_GNU_BUILD_ID`.
const NOTE_TYPE: u32 = 3;

static VERSION_WITH_BUILD: LazyLock<String> = LazyLock::new(|| {
    // On Linux, this link leads to the running program even if an upgrade has replaced its file.
    let program = File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?));
    join(option_env!("TIDEGATE_COMMIT").unwrap_or_default(), &program.and_then(read_id).unwrap_or_default())
});

/// Returns `VERSION+ID`, or `VERSION+COMMIT.ID` if the variable `TIDEGATE_COMMIT` was set during the build.
pub(crate) fn version_with_build() -> &'static str {
    &VERSION_WITH_BUILD
}

fn join(commit: &str, id: &str) -> String {
    let commit: String = commit.chars().filter(char::is_ascii_alphanumeric).take(COMMIT_CHARS_MAX).collect();
    match (commit.as_str(), id) {
        ("", "") => tidegate_base::version::VERSION.to_owned(),
        (only, "") | ("", only) => format!("{}+{only}", tidegate_base::version::VERSION),
        (commit, id) => format!("{}+{commit}.{id}", tidegate_base::version::VERSION),
    }
}

/// Returns the beginning of a program's build id, or of its SHA-256 if the linker wrote no id.
fn read_id(mut program: impl Read) -> io::Result<String> {
    let mut next_chunk = || {
        let mut chunk = Vec::new();
        program.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk).map(|_| chunk)
    };
    let mut chunk = next_chunk()?;
    // The header of a note ends with its type and its owner, and the id follows.
    let header = [NOTE_TYPE.to_ne_bytes(), *b"GNU\0"].concat();
    if let Some(id) = chunk.windows(header.len() + ID_BYTES).find_map(|bytes| bytes.strip_prefix(header.as_slice())) {
        return Ok(hex(id));
    }
    let mut digest = Context::new(&SHA256);
    while !chunk.is_empty() {
        digest.update(&chunk);
        chunk = next_chunk()?;
    }
    Ok(hex(&digest.finish().as_ref()[..ID_BYTES]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_is_that_of_the_linker_or_a_hash_of_the_whole_program() {
        let note = [&b"\x7fELF...."[..], &NOTE_TYPE.to_ne_bytes(), b"GNU\0\x0b\x5d\x4c\x58\xe2"].concat();
        assert_eq!(read_id(note.as_slice()).unwrap(), "0b5d4c58");
        assert_eq!(read_id(&b"abc"[..]).unwrap(), "ba7816bf");
        let ending_with = |last: u8| read_id([vec![0; 100_000], vec![last]].concat().as_slice()).unwrap();
        assert_ne!(ending_with(1), ending_with(2));
    }

    #[test]
    fn the_build_follows_the_version() {
        let build = |commit, id| join(commit, id).strip_prefix(tidegate_base::version::VERSION).unwrap().to_owned();
        assert_eq!([build("", ""), build("", "0b"), build("bd12468\n", "0b")], ["", "+0b", "+bd12468.0b"]);
        assert_eq!(build(&"a".repeat(40), ""), "+aaaaaaaaaaaa");
    }
}
