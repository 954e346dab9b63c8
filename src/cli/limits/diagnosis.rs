//! What `tidegate limits` prints below the counters of a client.

use tidegate_admin::answers::diagnosis::{ClientDiagnosis, ClientRefusal, UnreadLimit};
use tidegate_admin::answers::keys::KeySummary;

use crate::cli::terminal::{cell, on_one_line, printable, utc_time};

/// Number of refusals that are printed.
const REFUSALS_SHOWN: usize = 3;

/// Returns the paragraphs for stderr. A client that nothing refuses can have them too, and its table is read by scripts.
pub(super) fn notes(diagnosis: &ClientDiagnosis) -> String {
    [
        paragraph("Limits that are not shown", diagnosis.left_out.iter().map(unread)),
        paragraph("Expired keys", diagnosis.expired_keys.iter().map(expired)),
        paragraph("Latest refusals", diagnosis.refusals.iter().take(REFUSALS_SHOWN).map(refusal)),
    ]
    .concat()
}

pub(super) fn verdict(diagnosis: &ClientDiagnosis) -> String {
    let notes = paragraph("Notes", diagnosis.notes.iter().map(|note| on_one_line(note)));
    notes + &paragraph("Refused now", diagnosis.reasons.iter().map(|reason| on_one_line(reason)))
}

fn paragraph(title: &str, lines: impl Iterator<Item = String>) -> String {
    let lines = String::from_iter(lines.map(|line| format!("  {line}\n")));
    if lines.is_empty() { lines } else { format!("\n{title}:\n{lines}") }
}

fn unread(UnreadLimit { plugin, needs, .. }: &UnreadLimit) -> String {
    format!("{}: add --{}", printable(plugin.instance_name.as_deref().unwrap_or(&plugin.name)), printable(needs))
}

fn expired(key: &KeySummary) -> String {
    let title = key.name.as_deref().or(key.key_hint.as_deref()).map_or_else(|| key.id.to_string(), printable);
    format!("{title}, at {}", cell(&key.expires_at.and_then(utc_time)))
}

fn refusal(refusal: &ClientRefusal) -> String {
    let ClientRefusal { time_ms, region, status, method, uri, client_ip, plugin, reason, .. } = refusal;
    let time = cell(&utc_time(time_ms / 1000));
    let by = plugin.as_deref().unwrap_or("gateway");
    printable(&format!("{time} {region} {status} {method} {uri} from {client_ip} | {by}: {}", cell(reason)))
}
