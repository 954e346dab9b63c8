//! The metrics of the plugin `acme`, by name. All nodes report the same values.

use std::fmt::Display;

use tidegate_snapshot::acme::{NameReport, NameState};

use crate::endpoints::metrics::page::{MetricsPage, escaped};

pub(super) fn render(page: &mut MetricsPage, report: &[NameReport]) {
    let names = || report.iter().filter(|name| name.state != NameState::OwnCertificate);
    let help = "When the certificate of a name of the plugin acme expires; 0 if it has none yet.";
    page.gauge("tidegate_acme_certificate_expiry_timestamp_seconds", help);
    by_name(page, names().map(|name| (&*name.name, name.certificate.as_ref().map_or(0, |it| it.not_after_s))));
    page.gauge("tidegate_acme_next_attempt_timestamp_seconds", "When the next certificate for a name is ordered.");
    by_name(page, names().filter_map(|name| Some((&*name.name, name.next_attempt_s?))));
    page.gauge("tidegate_acme_failures", "Orders for a name that have failed in a row.");
    by_name(page, names().map(|name| (&*name.name, name.failures)));
}

/// Adds a sample for each name. `domain` repeats `host`, which Fly.io overwrites.
fn by_name<'a>(page: &mut MetricsPage, samples: impl Iterator<Item = (&'a str, impl Display)>) {
    for (name, value) in samples {
        page.listed_sample(&format!("host=\"{0}\",domain=\"{0}\"", escaped(name)), value);
    }
}
