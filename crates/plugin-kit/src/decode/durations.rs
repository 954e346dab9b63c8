//! Time limits in plugin configs, with the special values of Kong's sockets.

use std::time::Duration;

use serde::{Deserialize, Deserializer};

/// The default time limit and keep-alive time of Kong's sockets.
const SOCKET_DEFAULT: Duration = Duration::from_secs(60);

/// Deserializes a number of milliseconds. Null becomes 60 s, the default of Kong's HTTP and TCP clients. Negative
/// numbers become 0.
pub fn milliseconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let number = Option::<f64>::deserialize(deserializer)?;
    Ok(number.map_or(SOCKET_DEFAULT, |number| Duration::from_millis(number as u64)))
}

/// Deserializes a time limit in milliseconds. As in Kong, 0 selects the default of its sockets, and so do null and
/// negative numbers.
pub fn timeout_ms<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    milliseconds(deserializer).map(|limit| if limit.is_zero() { SOCKET_DEFAULT } else { limit })
}

/// Deserializes the time in milliseconds for which an idle connection stays open. As in Kong, 0 means no limit. With a
/// negative number, each connection is closed after its call.
pub fn keepalive_ms<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    Ok(match Option::<f64>::deserialize(deserializer)? {
        None => SOCKET_DEFAULT,
        Some(number) if (0.0..1.0).contains(&number) => Duration::MAX,
        Some(number) => Duration::from_millis(number as u64),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn zero_is_the_default_timeout_and_an_unlimited_keepalive() {
        let check = |value: Value, timeout: Duration, keepalive: Duration| {
            assert_eq!((timeout_ms(&value).unwrap(), keepalive_ms(&value).unwrap()), (timeout, keepalive), "{value}");
        };
        check(json!(5), Duration::from_millis(5), Duration::from_millis(5));
        check(json!(0), SOCKET_DEFAULT, Duration::MAX);
        check(json!(0.5), SOCKET_DEFAULT, Duration::MAX);
        check(json!(-1), SOCKET_DEFAULT, Duration::ZERO);
        check(Value::Null, SOCKET_DEFAULT, SOCKET_DEFAULT);
    }
}
