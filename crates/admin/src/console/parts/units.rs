//! Numbers with their units, as precise as a person needs them.

/// Stands for a figure that is not known.
pub(crate) const UNKNOWN: &str = "–";

pub(crate) fn or_unknown(figure: Option<f64>, with_unit: fn(f64) -> String) -> String {
    figure.map_or_else(|| UNKNOWN.to_owned(), with_unit)
}

/// Returns a number with separators, as in `12,345`.
pub(crate) fn count(number: u64) -> String {
    match number {
        0..1_000 => number.to_string(),
        _ => format!("{},{:03}", count(number / 1_000), number % 1_000),
    }
}

/// Returns a number of things, as in `1 node` and `3 nodes`.
pub(crate) fn counted(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", count(number), if number == 1 { "" } else { "s" })
}

pub(crate) fn rate(per_s: f64) -> String {
    format!("{}/s", rounded(per_s))
}

pub(crate) fn millis(ms: f64) -> String {
    if ms < 999.5 { format!("{} ms", rounded(ms)) } else { format!("{} s", rounded(ms / 1e3)) }
}

/// Returns a length of time in its largest unit that gives at least 2, or in seconds.
pub(crate) fn span(seconds: u64) -> String {
    let units = [(86_400, "d"), (3_600, "h"), (60, "min")];
    let fits = |(length, _): &(u64, &str)| seconds >= 2 * length || seconds == *length;
    let (length, unit) = units.into_iter().find(fits).unwrap_or((1, "s"));
    format!("{} {unit}", count(seconds / length))
}

/// Returns a part from 0 to 1 in percent.
pub(crate) fn percent(part: f64) -> String {
    format!("{} %", rounded(part * 100.0))
}

/// Returns `some / all`, or 0 of nothing.
pub(crate) fn part(some: u64, all: u64) -> f64 {
    some as f64 / all.max(1) as f64
}

/// Returns at least two significant digits, but never 0 for a number above it.
fn rounded(number: f64) -> String {
    let decimals = match number {
        9.95.. => return count(number.round() as u64),
        1.0.. => 1,
        0.005.. => 2,
        _ => return if number > 0.0 { "<0.01" } else { "0" }.to_owned(),
    };
    format!("{number:.decimals$}").trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_rounded_and_have_units() {
        assert_eq!([0, 999, 1_000, 12_034_005].map(count), ["0", "999", "1,000", "12,034,005"]);
        assert_eq!(
            [0.0, 0.001, 0.25, 4.0, 9.97, 1234.4].map(rate),
            ["0/s", "<0.01/s", "0.25/s", "4/s", "10/s", "1,234/s"]
        );
        assert_eq!([0.5, 12.3, 999.9, 1340.0].map(millis), ["0.5 ms", "12 ms", "1 s", "1.3 s"]);
        assert_eq!([0, 60, 90, 900, 3_600, 200_000].map(span), ["0 s", "1 min", "90 s", "15 min", "1 h", "2 d"]);
        assert_eq!([part(1, 0), part(0, 0), part(1, 24)].map(percent), ["100 %", "0 %", "4.2 %"]);
    }
}
