//! Declarations of config fields that several plugins have.

pub mod enterprise_redis;
pub mod redis;

use serde::{Deserialize, Deserializer};
use serde_json::Value;
use tidegate_entity::Doc;
use tidegate_entity::declare::format;
use tidegate_entity::declare::{Check, DescribedCheck, DocumentRule, Field, FieldMatch, Literal, RecordSchema};

/// The sentences about the shared fields, for `Descriptions::parse`.
pub const DESCRIPTIONS: &str = include_str!("descriptions.txt");

/// Declares an element of a list or map: any string.
pub static TEXT: Field = Field::string("");
/// Declares an element of a list: the name of an HTTP header.
pub static HEADER_NAME: Field = Field::string("").checks(&[Check::Format(&format::HEADER_NAME)]);

/// Declares a boolean with a default.
pub const fn flag(name: &'static str, default: bool) -> Field {
    Field::boolean(name).default(Literal::Bool(default))
}

/// Declares the switch of later versions of Kong for a server whose certificate Kong 3.9 does not verify.
pub const SSL_VERIFY: Field = Field::boolean("ssl_verify").tidegate_only();

/// Declares a list that is empty by default.
pub const fn list(name: &'static str, element: &'static Field) -> Field {
    Field::array(name, element).required().default(Literal::Strs(&[]))
}

/// Declares a host name or an IP address.
pub const fn host(name: &'static str) -> Field {
    const HOST: &[Check] = &[Check::Format(&format::HOST)];
    Field::string(name).checks(HOST)
}

/// Declares a TCP or UDP port.
pub const fn port(name: &'static str) -> Field {
    Field::integer(name).checks(&[Check::Between(0, 65_535)])
}

/// Declares a time limit in milliseconds with a default.
pub const fn timeout(name: &'static str, default_ms: i64) -> Field {
    Field::integer(name).default(Literal::Int(default_ms)).checks(&[Check::Between(0, 2_147_483_646)])
}

/// Declares a severity of the syslog protocol. The default is `info`.
pub const fn severity(name: &'static str) -> Field {
    Field::string(name)
        .default(Literal::Str("info"))
        .checks(&[Check::OneOf(&["debug", "info", "notice", "warning", "err", "crit", "alert", "emerg"])])
}

/// Declares an element of a list: a text of the form `NAME:VALUE`.
pub static PAIR: Field = Field::string("").checks(&[IS_PAIR]);
pub const IS_PAIR: Check = Check::Described(&DescribedCheck {
    members: &[("match", Literal::Str("^[^:]+:.*$"))],
    check: |pair| {
        let pair = pair.as_str().unwrap_or_default();
        if pair.find(':').is_some_and(|at| at > 0) { Ok(()) } else { Err(format!("invalid value: {pair}")) }
    },
});

/// Declares an element of a list: the old and the new name of a header, in the form `OLD:NEW`.
pub static RENAMED_HEADER: Field = Field::string("").checks(&[IS_PAIR, Check::Custom(check_renamed_header)]);

fn check_renamed_header(pair: &Value) -> Result<(), String> {
    let (old, new) = split_pair(pair.as_str().unwrap_or_default());
    check_header_name(old)?;
    check_header_name(new)
}

/// Splits `NAME:VALUE` at the first colon. As in Kong, colons that directly follow it are skipped: `a::b` has the value
/// `b`.
pub fn split_pair(pair: &str) -> (&str, &str) {
    let (name, value) = pair.split_once(':').unwrap_or((pair, ""));
    (name, value.trim_start_matches(':'))
}

/// Returns an error unless `name` is valid as the name of an HTTP header.
pub fn check_header_name(name: &str) -> Result<(), String> {
    (format::HEADER_NAME.check)(name).map_err(|_| format!("'{name}' is not a valid header"))
}

/// Rule for a metric in the configs of `statsd` and `datadog`: a counter or gauge needs a sample rate.
pub const SAMPLE_RATE_RULE: DocumentRule = DocumentRule::when(
    "stat_type",
    FieldMatch::Is(Check::OneOf(&["counter", "gauge"])),
    "sample_rate",
    FieldMatch::Required,
);

/// Declares `propagation` of `opentelemetry` and `zipkin`: the formats of the tracing headers that are read, removed
/// and sent.
pub static PROPAGATION: RecordSchema = RecordSchema::of(&[
    Field::array(
        "extract",
        &Field::string("").checks(&[Check::OneOf(&["jaeger", "gcp", "w3c", "aws", "b3", "datadog", "ot"])]),
    ),
    Field::array("clear", &HEADER_NAME),
    Field::array("inject", &Field::string("").checks(&[Check::OneOf(INJECTED_FORMATS)])),
    // All but `preserve`.
    Field::string("default_format").required().checks(&[Check::OneOf(INJECTED_FORMATS.split_at(1).1)]),
]);
const INJECTED_FORMATS: &[&str] = &["preserve", "jaeger", "gcp", "w3c", "aws", "b3", "datadog", "b3-single", "ot"];

/// Gives the field `name` of `fields` the value of its old name, unless the client has chosen another value than the
/// default. Responses have both names, and a client that edits one of them usually edits the new one.
pub fn set_from_old_name(fields: &[Field], config: &mut Doc, name: &str, value: &Value) {
    let default = fields.iter().find(|field| field.name == name).and_then(|field| field.default);
    if config.get(name).is_none_or(|sent| sent.is_null() || default.is_some_and(|default| default.value() == *sent)) {
        config.insert(name.to_owned(), value.clone());
    }
}

/// Deserializes an option for which null stands for the default of its type.
pub fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}
