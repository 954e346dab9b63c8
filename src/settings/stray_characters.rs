//! Removes the blanks and quotes that files and shells leave around the value of a setting.
//!
//! Where they could be part of the value, as in a password, they stay and cause a warning.

use tidegate_entity::syntax::invisible;

use crate::settings::property::Property;
use crate::settings::value::ValueType;

/// Pairs of quotation marks, with those of word processors.
const QUOTES: [(char, char); 4] = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];

/// The settings besides secrets that are valid with quotes, and then mean something else.
const FREE_TEXTS: [&str; 6] =
    ["prefix", "pg_user", "pg_database", "pg_schema", "proxy_access_log_format", "vault_env_prefix"];

/// Returns the value of a setting without stray characters, and the end of a warning if some remain.
pub(super) fn clean<'a>(property: &Property, text: &'a str) -> (&'a str, Option<&'static str>) {
    let text = match property.name {
        // All nodes of a cluster must derive the same key, whatever their version.
        "cluster_secret" | "cluster_secret_previous" => text,
        // A header cannot carry blanks around its value.
        "admin_token" | "admin_token_readonly" => text.trim(),
        _ if property.secret => text.trim_end_matches('\r'),
        _ => text.trim(),
    };
    match unquoted(text) {
        Some(inner) if !is_free_text(property) => (inner, None),
        Some(_) => (text, Some("is enclosed in quotes, which count as part of the value")),
        None if text.trim() != text && !text.trim().contains('\n') && property.name != "declarative_config_string" => {
            (text, Some("begins or ends with white space, which counts as part of the value"))
        }
        None if property.secret
            && property.name != "declarative_config_string"
            && text.chars().any(|character| invisible::name(character).is_some()) =>
        {
            (text, Some("contains a no-break space or an invisible character, which counts as part of the value"))
        }
        None => (text, None),
    }
}

/// Returns the text between the quotes, if the whole text is enclosed in one pair.
pub(super) fn unquoted(text: &str) -> Option<&str> {
    let between = |(open, close)| text.strip_prefix(open)?.strip_suffix(close).filter(|inner| !inner.contains(close));
    QUOTES.into_iter().find_map(between)
}

fn is_free_text(property: &Property) -> bool {
    // The key of a certificate is a path or PEM.
    let is_password = property.secret && !property.name.ends_with("_cert_key");
    matches!(property.value_type, ValueType::Text) && (is_password || FREE_TEXTS.contains(&property.name))
}
