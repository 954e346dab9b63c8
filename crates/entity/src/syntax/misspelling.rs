//! Finds the known name that a misspelt one stands for.

/// Number of characters of a name that are compared. Names can come from clients, and a comparison takes quadratic time.
const COMPARED_MAX: usize = 64;

/// Returns the name in `known` that `name` is probably a misspelling of: at most a third of its characters differ.
pub fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let distances = known.into_iter().map(|known| (distance(name, known), known));
    distances.filter(|(distance, known)| distance * 3 <= letters(known).len()).min().map(|(_, known)| known)
}

/// Returns the number of letters and digits to insert, delete, replace or swap to turn `a` into `b`. Letter case and all
/// other characters do not count.
pub fn distance(a: &str, b: &str) -> usize {
    strsim::osa_distance(&letters(a), &letters(b))
}

/// Returns the letters and digits of a name in lower case.
pub(crate) fn letters(name: &str) -> String {
    name.chars().take(COMPARED_MAX).filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_is_found_if_it_is_near_enough() {
        let known = ["host", "hosts", "log_level", "slow-start"];
        for (name, expected) in [
            ("hsot", Some("host")),
            ("Hosts", Some("hosts")),
            ("LOGLEVEL", Some("log_level")),
            ("\u{a0}slow_start", Some("slow-start")),
            ("port", None),
            ("", None),
        ] {
            assert_eq!(nearest(name, known), expected, "{name}");
        }
    }
}
