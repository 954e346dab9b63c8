//! The values that the gateway generates for an entity: ids, times and secrets.

use serde_json::Value;
use tidegate_base::clock::unix_ms;
use uuid::Uuid;

use crate::declare::{Auto, Field};
use crate::doc::Doc;

/// Sets the fields that the server generates. Except for the time of the update, a field keeps a value that is not
/// null.
pub(super) fn generate_values(fields: &[Field], doc: &mut Doc, now_s: i64) {
    for field in fields {
        let Some(auto) = field.auto else { continue };
        let value = doc.entry(field.name).or_insert(Value::Null);
        match auto {
            Auto::Updated => *value = now_s.into(),
            Auto::UpdatedMs => *value = with_milliseconds(now_s),
            _ if !value.is_null() => {}
            Auto::Uuid => *value = Uuid::new_v4().to_string().into(),
            Auto::Created => *value = now_s.into(),
            Auto::CreatedMs => *value = with_milliseconds(now_s),
            Auto::Secret => *value = random_secret().into(),
        }
    }
}

/// Returns `now_s` with the milliseconds of the system's clock as the fraction. The fraction only orders entities that
/// were created within the same second, so tests need not control it, unlike all other times in this module.
fn with_milliseconds(now_s: i64) -> Value {
    let now_ms = unix_ms() as i64;
    // The request may have arrived in an earlier second.
    let fraction_ms = now_ms.saturating_sub(now_s.saturating_mul(1000)).clamp(0, 999);
    if fraction_ms == 0 { now_s.into() } else { ((now_s * 1000 + fraction_ms) as f64 / 1000.0).into() }
}

/// Returns 32 random letters and digits. The randomness comes from version 4 UUIDs.
pub fn random_secret() -> String {
    const ALPHABET: &[u8; 62] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    let uuid_bytes = || Uuid::new_v4().into_bytes().into_iter().enumerate();
    // Bytes 6 and 8 of a UUID contain fixed bits. Bytes above 247 would make the first 8 characters more likely,
    // because 256 is not a multiple of 62.
    let random = std::iter::repeat_with(uuid_bytes).flatten().filter(|&(at, byte)| at != 6 && at != 8 && byte < 248);
    random.map(|(_, byte)| char::from(ALPHABET[usize::from(byte % 62)])).take(32).collect()
}
