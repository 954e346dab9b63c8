//! Loads the declarative configuration of a running node again.

use tidegate_admin::config_file::ConfigFileLoader;
use tidegate_base::pace;

use crate::node::reload::sources::{hash, read_again};
use crate::settings::database::{Database, DeclarativeSettings};

/// The text that a node has last loaded from its settings.
#[derive(Default)]
pub(super) struct LoadedFile {
    hash: Option<Vec<u8>>,
    /// Whether `POST /config` has replaced it before the last hand-over.
    pub was_replaced: bool,
}

struct ConfigText {
    /// The path or the setting, for messages.
    name: String,
    content: Vec<u8>,
    hash: Vec<u8>,
}

impl LoadedFile {
    pub(super) fn at_start(database: &Database) -> Self {
        let Database::Off(settings) = database else { return Self::default() };
        Self { hash: ConfigText::read(settings).ok().flatten().map(|text| text.hash), was_replaced: false }
    }

    /// Whether the node serves a configuration from `POST /config`.
    pub(super) fn is_replaced(&self, loader: &ConfigFileLoader) -> bool {
        self.was_replaced || loader.is_replaced()
    }

    /// Loads the configuration, and returns a sentence about it when requests use it.
    ///
    /// An unchanged text is not loaded again, because each `ttl` would begin anew, and a key that `POST /config` has
    /// replaced would work again.
    pub(super) async fn reload(
        &mut self,
        settings: DeclarativeSettings,
        loader: &ConfigFileLoader,
    ) -> Result<String, String> {
        let kept = |error: String| format!("{}\nThe node keeps its configuration", error.trim_end());
        let read = pace::run_in_background(move || ConfigText::read(&settings)).await;
        let Some(ConfigText { name, content, hash }) = read.map_err(|error| error.to_string())?.map_err(kept)? else {
            return Ok("The settings name no declarative file, so the node keeps its configuration".to_owned());
        };

        let is_changed = self.hash.as_ref() != Some(&hash);
        let is_replaced = self.is_replaced(loader);
        if is_replaced && !is_changed {
            return Ok(format!("{name} has not changed, so the node keeps the configuration from POST /config"));
        }
        if is_changed {
            let loaded = loader.load(content).await;
            loaded.map_err(|report| kept(format!("error parsing declarative config file {name}:\n{report}")))?;
            *self = Self { hash: Some(hash), was_replaced: false };
        }

        loader.wait_until_live().await?;
        Ok(format!("The node serves {name}{}", if is_replaced { " in place of the last POST /config" } else { "" }))
    }
}

impl ConfigText {
    fn read(settings: &DeclarativeSettings) -> Result<Option<Self>, String> {
        let (name, content) = match (&settings.text, &settings.file) {
            (Some(text), _) => ("declarative_config_string".to_owned(), Ok(text.clone().into_bytes())),
            (None, Some(path)) => (path.display().to_string(), read_again(path)),
            (None, None) => return Ok(None),
        };
        let content = content.map_err(|error| format!("error parsing declarative config file {name}:\n{error}"))?;
        Ok(Some(Self { name, hash: hash(&content), content }))
    }
}
