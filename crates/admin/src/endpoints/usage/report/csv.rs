//! The lines of a CSV, and the ways to keep the names in them text.

/// Without this mark, spreadsheets read the file in the encoding of their system.
const BYTE_ORDER_MARK: char = '\u{feff}';
/// Maximum length of a text within a formula of Excel.
const LITERAL_LEN_MAX: usize = 255;

/// The fields of a row, each with the name of its column.
pub(super) type CsvFields = Vec<(&'static str, String)>;

/// The argument `text`. A CSV has no types, so no one form is both exact for a script and safe in a spreadsheet.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum CsvText {
    /// A name that a spreadsheet would take for a formula gets an apostrophe before it.
    Guarded,
    Raw,
    /// A name is a formula whose value is the name, so that it becomes neither a number nor a date.
    Spreadsheet,
}

impl CsvText {
    pub(super) const ALL: [(&str, Self); 3] =
        [("guarded", Self::Guarded), ("raw", Self::Raw), ("spreadsheet", Self::Spreadsheet)];

    pub(super) fn field(self, name: Option<String>) -> String {
        let Some(name) = name else { return String::new() };
        let text = match self {
            Self::Spreadsheet if is_literal(&name) => format!("=\"{name}\""),
            Self::Spreadsheet | Self::Guarded if is_formula(&name) => format!("'{name}"),
            Self::Spreadsheet | Self::Guarded | Self::Raw => name,
        };
        if text.contains([',', ';', '"', '\t', '\r', '\n']) {
            format!("\"{}\"", text.replace('"', "\"\""))
        } else {
            text
        }
    }
}

pub(super) fn head(fields: &CsvFields) -> String {
    let mut head = String::from(BYTE_ORDER_MARK);
    write_line(&mut head, fields.iter().map(|(column, _)| *column));
    head
}

pub(super) fn write_line<'a>(csv: &mut String, fields: impl Iterator<Item = &'a str>) {
    for (at, field) in fields.enumerate() {
        csv.extend((at > 0).then_some(','));
        csv.push_str(field);
    }
    csv.push_str("\r\n");
}

fn is_formula(name: &str) -> bool {
    let signs = ['=', '+', '-', '@', '\u{ff1d}', '\u{ff0b}', '\u{ff0d}', '\u{ff20}'];
    name.starts_with(char::is_control) || name.trim_start().starts_with(signs)
}

/// Whether all spreadsheets read the name between two quotes of a formula as it is. Their escapes differ.
fn is_literal(name: &str) -> bool {
    name.len() <= LITERAL_LEN_MAX && name.chars().all(|it| it.is_alphanumeric() || " +-_.,:/@%$€£#'()".contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text() {
        for (name, field) in [
            ("Zoë", "Zoë"),
            ("a,b", "\"a,b\""),
            ("two\nlines", "\"two\nlines\""),
            ("=1+1", "'=1+1"),
            (" @SUM(A1)", "' @SUM(A1)"),
            ("-2", "'-2"),
            ("\t+1", "\"'\t+1\""),
            ("=HYPERLINK(\"x\")", "\"'=HYPERLINK(\"\"x\"\")\""),
        ] {
            assert_eq!(CsvText::Guarded.field(Some(name.into())), field);
        }
    }

    #[test]
    fn ids_keep_their_form_for_scripts_and_for_spreadsheets() {
        for (name, raw, spreadsheet) in [
            ("000123", "000123", r#""=""000123""""#),
            ("-Nabc123", "-Nabc123", r#""=""-Nabc123""""#),
            ("=1+1", "=1+1", "'=1+1"),
            (r#"\"&A1&""#, r#""\""&A1&""""#, r#""\""&A1&""""#),
        ] {
            assert_eq!(
                [CsvText::Raw, CsvText::Spreadsheet].map(|text| text.field(Some(name.into()))),
                [raw, spreadsheet]
            );
        }
    }
}
