//! Warns of the regular expressions of a guard in which a `+` has become a space.

use tidegate_entity::Doc;
use tidegate_entity::kind::plugin_declaration::ConfigReview;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::syntax::lost_plus::{self, PatternSubject};

/// The review of one plugin.
#[derive(Debug)]
pub(crate) struct PatternReview {
    pub plugin: &'static str,
    /// The lists of regular expressions for free text.
    pub fields: &'static [&'static str],
}

impl ConfigReview for PatternReview {
    fn warnings(&self, plugin: &str, config: &Doc) -> Vec<String> {
        if plugin != self.plugin {
            return Vec::new();
        }
        let first_of = |field: &&str| {
            ConfigView(config).texts(field).into_iter().find_map(|pattern| {
                let mistake = lost_plus::of_regex(pattern, PatternSubject::FreeText)?;
                Some(format!("the pattern '{pattern}' in config.{field} {mistake}"))
            })
        };
        self.fields.iter().filter_map(first_of).collect()
    }
}
