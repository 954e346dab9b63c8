//! The `Date` header of responses, formatted once per second and thread.

use std::cell::RefCell;

use http::HeaderValue;
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimePrinter;
use tidegate_core::plugin::values::utf8_value::utf8_value;

thread_local! {
    /// The last formatted second in Unix time, and its header line.
    static CACHED_LINE: RefCell<(u64, Vec<u8>)> = RefCell::default();
    /// The last formatted second in Unix time, and its header value.
    static CACHED_VALUE: RefCell<(u64, HeaderValue)> = const { RefCell::new((0, HeaderValue::from_static(""))) };
}

/// Appends the `Date` header line for a time in Unix seconds.
pub(super) fn write_date(out: &mut Vec<u8>, now_s: u64) {
    CACHED_LINE.with_borrow_mut(|(second, text)| {
        if *second != now_s {
            (*second, *text) =
                (now_s, date(now_s).map(|date| format!("Date: {date}\r\n").into_bytes()).unwrap_or_default());
        }
        out.extend_from_slice(text);
    });
}

/// Returns the value of `Date` for a time in Unix seconds.
pub(super) fn date_value(now_s: u64) -> HeaderValue {
    CACHED_VALUE.with_borrow_mut(|(second, value)| {
        if *second != now_s {
            let date = date(now_s).and_then(|date| utf8_value(date).ok());
            (*second, *value) = (now_s, date.unwrap_or(HeaderValue::from_static("")));
        }
        value.clone()
    })
}

/// Returns the date, or `None` for a year that the HTTP date format cannot express.
fn date(now_s: u64) -> Option<String> {
    let now = Timestamp::from_second(i64::try_from(now_s).ok()?).ok()?;
    DateTimePrinter::new().timestamp_to_rfc9110_string(&now).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn date_is_formatted_for_each_second() {
        for (second, date) in [
            (784_111_777, "Sun, 06 Nov 1994 08:49:37 GMT"),
            (784_111_777, "Sun, 06 Nov 1994 08:49:37 GMT"),
            (1_764_000_000, "Mon, 24 Nov 2025 16:00:00 GMT"),
        ] {
            let mut out = Vec::new();
            write_date(&mut out, second);
            assert_eq!(str::from_utf8(&out), Ok(format!("Date: {date}\r\n").as_str()));
            assert_eq!(date_value(second), date);
        }
    }
}
