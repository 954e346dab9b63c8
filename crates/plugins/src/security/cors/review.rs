//! Warns of elements of `origins` that are valid, but do not allow the web sites that their author means.

use tidegate_entity::Doc;
use tidegate_entity::kind::plugin_declaration::ConfigReview;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::syntax::lost_plus::{self, PatternSubject};

use crate::security::cors::origins::is_plain;

/// Maximum number of warnings about one config.
const WARNINGS_MAX: usize = 10;

#[derive(Debug)]
pub(crate) struct CorsReview;

impl ConfigReview for CorsReview {
    fn warnings(&self, plugin: &str, config: &Doc) -> Vec<String> {
        if plugin != "cors" {
            return Vec::new();
        }
        let origins = ConfigView(config).texts("origins");
        if origins.contains(&"*") {
            return Vec::new();
        }
        let is_only = origins.len() == 1;
        let mistake = |origin: &&str| {
            joined(origin).or_else(|| space(origin)).or_else(|| wildcard(origin)).or_else(|| with_path(origin, is_only))
        };
        origins.iter().filter_map(mistake).take(WARNINGS_MAX).collect()
    }
}

/// Finds several origins in one element. In a regular expression, a comma belongs into braces or brackets.
fn joined(origin: &str) -> Option<String> {
    let (first, _) = origin.split_once(',').filter(|_| !origin.contains(['{', '[']))?;
    Some(format!(
        "the origin '{origin}' does not allow {first}, because a comma does not separate origins: make each origin an \
         element of config.origins"
    ))
}

/// Finds a space, which the origin of a web site never has.
fn space(origin: &str) -> Option<String> {
    Some(format!("the origin '{origin}' {}", lost_plus::of_regex(origin, PatternSubject::WithoutSpaces)?))
}

/// Finds a `*` that stands for a subdomain or a port. In a regular expression, it repeats the character before it.
fn wildcard(origin: &str) -> Option<String> {
    // `https://a.test/*` does allow `https://a.test`, and `.*` is what a regular expression needs.
    let pattern = if origin.ends_with("://*") { origin } else { origin.trim_end_matches("/*").trim_end_matches('/') };
    if !pattern.contains('*') || pattern.contains(".*") || !is_plain(&pattern.replace('*', "")) {
        return None;
    }
    let example = pattern.replace(":*", ":3000").replace('*', "app");
    // The dots are escaped with brackets, because the header `Warning` doubles a backslash. There is no `+`, because
    // `curl -d` turns it into a space.
    let regex = pattern.replace('.', "[.]").replace(":*", ":[0-9]{1,}").replace('*', "[a-z0-9-]{1,}");
    Some(format!("the origin '{origin}' does not allow {example}, because it is a regular expression: write '{regex}'"))
}

/// Finds a slash at the end or a path, which the origin of a web site never has. It is ignored in a plain origin that is one of several.
fn with_path(origin: &str, is_only: bool) -> Option<String> {
    if let Some(regex) = origin.strip_prefix('/').and_then(|rest| rest.strip_suffix('/')) {
        return Some(format!(
            "the origin '{origin}' allows no web site, because a regular expression has no slashes around it: write '{regex}'{}",
            lost_plus::sending_advice(regex)
        ));
    }
    let fixed = if is_plain(origin) {
        let host_start = origin.find("://").filter(|_| is_only)? + "://".len();
        &origin[..host_start + origin[host_start..].find('/')?]
    } else {
        origin.strip_suffix('/').filter(|_| !origin.contains('|'))?.trim_end_matches('\\')
    };
    Some(format!(
        "the origin '{origin}' allows no web site, because browsers send an origin without a slash or a path at its \
         end: write '{fixed}'{}",
        lost_plus::sending_advice(fixed)
    ))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::security::cors::origins::{AllowedOrigin, AllowedOrigins};

    fn warnings(origins: &[&str]) -> Vec<String> {
        CorsReview.warnings("cors", json!({ "origins": origins }).as_object().unwrap())
    }

    /// Whether a browser lets the web site read the responses.
    fn allows(origins: &[&str], site: &str) -> bool {
        let origins = Vec::from_iter(origins.iter().map(|origin| (*origin).to_owned()));
        match AllowedOrigins::new(&origins).unwrap().find(Some(site.as_bytes())) {
            AllowedOrigin::All => true,
            AllowedOrigin::One(allowed) => allowed == site,
            AllowedOrigin::None => false,
        }
    }

    #[test]
    fn an_origin_with_a_warning_refuses_the_site_and_its_fix_allows_it() {
        for (origin, site) in [
            ("https://*.preview.test", "https://app.preview.test"),
            ("https://*.preview.test/", "https://app.preview.test"),
            ("https://pr-*.a.test", "https://pr-app.a.test"),
            ("http://localhost:*", "http://localhost:3000"),
            ("https://*", "https://app"),
            ("https://a.test/", "https://a.test"),
            ("/^https://.*$/", "https://a.test"),
            ("https://a.test/shop", "https://a.test"),
            (r"https://.*\.a\.test/", "https://b.a.test"),
        ] {
            let warning = warnings(&[origin]).concat();
            let fix = warning.rsplit('\'').nth(1).unwrap_or_else(|| panic!("{origin}"));
            assert!(!allows(&[origin], site) && allows(&[fix], site) && warnings(&[fix]).is_empty(), "{warning}");
        }
        let joined = ["https://a.test, https://b.test"];
        assert!(!allows(&joined, "https://a.test") && warnings(&joined).concat().contains("a comma"));
    }

    #[test]
    fn origins_that_work_get_no_warning() {
        let working: [&[&str]; 8] = [
            &[],
            &["https://b.a.test"],
            &["https://b.a.test/", "https://c.test"],
            &["https://*.a.test", "*"],
            &["https://b.a.test/*"],
            &["https://.*.a.test"],
            &[r"https://[a-z]*\.a\.test/?"],
            &[r"https://\w{1,9}\.a\.test"],
        ];
        for origins in working {
            assert!(allows(origins, "https://b.a.test") && warnings(origins).is_empty(), "{origins:?}");
        }
    }
}
