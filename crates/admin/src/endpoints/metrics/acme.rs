//! The metrics of the plugin `acme`, by name. All nodes report the same values.

use crate::endpoints::metrics::page::{MetricsPage, escaped};
use tidegate_snapshot::acme::{NameReport, NameState};

type Reading = fn(&NameReport) -> Option<i64>;

const FAMILIES: [(&str, &str, Reading); 3] = [
    (
        "tidegate_acme_certificate_expiry_timestamp_seconds",
        "When the certificate of a name of the plugin acme expires; 0 if it has none yet.",
        |name| Some(name.certificate.as_ref().map_or(0, |certificate| certificate.not_after_s)),
    ),
    ("tidegate_acme_next_attempt_timestamp_seconds", "When the next certificate for a name is ordered.", |name| {
        name.next_attempt_s
    }),
    ("tidegate_acme_failures", "Orders for a name that have failed in a row.", |name| Some(name.failures.into())),
];

pub(super) fn render(page: &mut MetricsPage, report: &[NameReport]) {
    for (family, help, reading) in FAMILIES {
        page.family(family, "gauge", help);
        for name in report.iter().filter(|name| name.state != NameState::OwnCertificate) {
            if let Some(value) = reading(name) {
                page.sample(family, &format!("host=\"{}\"", escaped(&name.name)), value);
            }
        }
    }
}
