//! Finds settings that are meant to protect the Admin API or the cluster, but do not.

use tidegate_entity::write::placeholders::is_placeholder;

use crate::settings::edge::{AdminSettings, ClientCertificates};
use crate::settings::listen::ListenEntry;
use crate::settings::raw::GUARDS;
use crate::settings::reader::SettingsReader;
use crate::settings::stray_characters::unquoted;

/// Reports each of `attempts`, which describe a protection of the Admin API that has no effect: as a mistake if the
/// Admin API has no other protection, else as a warning. Also reports guards whose text is a placeholder.
pub(super) fn review(reader: &mut SettingsReader, admin: &AdminSettings, attempts: &[String]) {
    let plain: Vec<&ListenEntry> = admin.listen.iter().filter(|entry| !entry.ssl()).collect();
    let needs_certificate = matches!(admin.client_certificates, ClientCertificates::Required(_));
    let is_protected = admin.token.is_some()
        || admin.token_readonly.is_some()
        || admin.listen.is_empty()
        || (needs_certificate && plain.is_empty());
    let mut attempts = attempts.to_vec();
    if admin.client_certificates != ClientCertificates::Ignored {
        let unverified = |entry: &&ListenEntry| {
            format!(
                "nginx_admin_ssl_verify_client has no effect on '{entry}' in admin_listen, which lacks the flag ssl"
            )
        };
        match (plain.len() == admin.listen.len(), needs_certificate) {
            (true, true) => attempts.extend(plain.iter().map(unverified)),
            (true, false) => reader.warnings.extend(plain.iter().map(unverified)),
            (false, _) => reader.warnings.extend(plain.iter().filter(|entry| !entry.is_loopback()).map(unverified)),
        }
    }
    for attempt in attempts {
        if is_protected {
            reader.warnings.push(attempt);
        } else {
            reader.add_problem(format!(
                "the Admin API would be open: {attempt} (correct or remove it, or set admin_token)"
            ));
        }
    }
    for name in GUARDS {
        if reader.text(name).is_some_and(|text| is_unreplaced(&text)) {
            reader.add_problem(format!(
                "{name} is a placeholder that was not replaced, so others can guess it: set the secret itself, or \
                 {{vault://env/VARIABLE}}, or put the path of a file into TIDEGATE_{}_FILE",
                name.to_uppercase()
            ));
        }
    }
}

/// Whether the text of a secret, after references were resolved, is a placeholder or a malformed reference.
fn is_unreplaced(text: &str) -> bool {
    let text = unquoted(text.trim()).unwrap_or(text.trim());
    is_placeholder(text) || text.trim_start_matches('{').starts_with("vault:")
}
