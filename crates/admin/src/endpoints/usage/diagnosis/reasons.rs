//! Says in sentences what refuses a client now.

use std::cmp::Reverse;

use tidegate_base::order::Order;

use crate::answers::diagnosis::{ClientBlock, ClientDiagnosis};
use crate::answers::usage::ConsumptionRow;

/// Returns the sentences in the order in which a request meets their causes. `has_credential`: whether the client has
/// one that is valid. `priority` returns that of a plugin.
pub(super) fn of(diagnosis: &ClientDiagnosis, has_credential: bool, priority: &dyn Fn(&str) -> i64) -> Vec<String> {
    let mut reasons = Vec::from_iter(diagnosis.blocks.iter().map(of_block));
    if let Some(key) = diagnosis.expired_keys.first().filter(|_| !has_credential) {
        reasons.push(format!("The consumer has no valid key: its last one expired at {}.", time(key.expires_at)));
    }

    let own = diagnosis.data.iter().map(|row| (row, false));
    let mut full = Vec::from_iter(own.chain(diagnosis.shared.iter().map(|row| (row, true))));
    full.retain(|(row, _)| row.remaining == 0 && !row.shadow);
    // The limits of other routes may have a higher priority, but the client's last request has not met them.
    let latest = diagnosis.refusals.first().and_then(|refusal| refusal.plugin_id);
    full.order_by_key(|(row, _)| (Some(row.plugin.id) != latest, Reverse(priority(&row.plugin.name))));
    reasons.extend(full.into_iter().map(|(row, is_shared)| of_limit(row, is_shared)));
    reasons
}

fn of_block(block: &ClientBlock) -> String {
    let target = block.ip.as_ref().map_or_else(|| "The client".to_owned(), |ip| format!("The address {ip}"));
    let end = block.expires_at.map(|end_s| format!(" until {}", time(Some(end_s)))).unwrap_or_default();
    let reason = block.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    format!("{target} is blocked{end}{reason}.")
}

fn of_limit(row: &ConsumptionRow, is_shared: bool) -> String {
    let name = row.plugin.instance_name.as_deref().unwrap_or(&row.plugin.name);
    let unit = row.unit.as_ref().map(|unit| format!(" ({unit})")).unwrap_or_default();
    let window = match &row.period {
        Some(period) => format!("per {period}, in the window that ends at {}", time(row.window_end)),
        None => "at a time".to_owned(),
    };
    let sharing =
        if is_shared { format!(" All clients with the same {} share it.", row.limit_by) } else { String::new() };
    let condition = if row.plugin.condition.is_some() { " It applies only where its condition holds." } else { "" };
    format!("The limit {name}{unit} is used up: {} {window}.{sharing}{condition}", row.limit)
}

fn time(unix_s: Option<u64>) -> String {
    let at = unix_s.and_then(|unix_s| jiff::Timestamp::from_second(unix_s.try_into().ok()?).ok());
    at.map(|at| at.to_string()).unwrap_or_default()
}
