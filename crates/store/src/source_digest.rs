//! Identifies the document from which a node without a database has loaded its configuration.

use std::fmt;
use std::io::{self, Write};

use aws_lc_rs::digest::{Context, SHA256};
use tidegate_base::pace;
use tidegate_entity::declarative::{ConfigErrors, LoadedConfig, Outline};
use tidegate_entity::kind::plugin_declaration::Plugins;
use uuid::Uuid;

/// The first half of the SHA-256 of a document's content, without its comments and layout. Nodes compare it across
/// releases, so its definition must not change. Shown as 32 hexadecimal digits.
///
/// Not a digest of the entities, because each load gives those its own timestamps and generated secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceDigest(pub(crate) Uuid);

struct HashWriter(Context);

impl SourceDigest {
    /// Stands for every configuration without entities. All zeros, as in Kong.
    pub const EMPTY: Self = Self(Uuid::nil());

    /// Yields the CPU to requests at regular intervals.
    pub fn of(outline: &Outline) -> Self {
        let mut hash = HashWriter(Context::new(&SHA256));
        let mut out = pace::yielding_writer(&mut hash);
        // Writing to a hash cannot fail, and neither can the serialization of a JSON document.
        let _ = outline.write_content(&mut out).and_then(|()| out.flush());
        drop(out);

        let first_half = hash.0.finish().as_ref().first_chunk().copied();
        Self(Uuid::from_bytes(first_half.unwrap_or_default()))
    }
}

impl fmt::Display for SourceDigest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.0.simple())
    }
}

impl Write for HashWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Like `declarative::load`, and also returns the digest of the file.
pub fn load_with_digest(
    file: &[u8],
    plugins: &Plugins,
    now_s: i64,
) -> Result<(LoadedConfig, SourceDigest), ConfigErrors> {
    let outline = Outline::of_file(file)?;
    let digest = SourceDigest::of(&outline);
    let (loaded, warnings) = outline.check(plugins, now_s)?;
    for warning in warnings {
        tracing::warn!("declarative configuration: {warning}");
    }
    Ok((loaded, digest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(text: &str) -> String {
        SourceDigest::of(&Outline::of_file(text.as_bytes()).unwrap()).to_string()
    }

    #[test]
    fn the_digest_depends_only_on_the_content_and_is_stable() {
        let yaml = "_format_version: '3.0' # A comment\nconsumers:\n- username: ann\n";
        let json = r#"{"_format_version": "3.0", "consumers": [{"username": "ann"}]}"#;
        assert_eq!([digest(yaml), digest(json)], ["c1815f2086daa1392aa01eb5f0041039"; 2]);
        assert_ne!(digest(&yaml.replace("ann", "bob")), digest(yaml));
    }
}
