//! What the review of a configuration must know about the request that the plugin forwards.

use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::forwarding::{ForwardedPath, Forwarding};
use tidegate_plugin_kit::fields::split_pair;

use crate::transform::request_transformer::template::Template;

pub(super) const FORWARDING: Forwarding = Forwarding { path, removed_headers, ..Forwarding::UNCHANGED };

fn path(config: ConfigView<'_>) -> ForwardedPath {
    if config.text("http_method").is_some() {
        return ForwardedPath::Unknown;
    }
    let Some(uri) = ConfigView::from(config.value("replace")).text("uri") else { return ForwardedPath::Unchanged };
    Template::new(uri).fixed_text().map_or(ForwardedPath::Unknown, |path| ForwardedPath::Fixed(path.to_owned()))
}

/// A header that is replaced or renamed loses the client's value too.
fn removed_headers(config: ConfigView<'_>) -> Vec<&str> {
    let lists = ["remove", "replace", "rename"].map(|action| ConfigView::from(config.value(action)).texts("headers"));
    lists.into_iter().flatten().map(|entry| split_pair(entry).0).collect()
}
