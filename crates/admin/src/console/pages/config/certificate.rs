//! The names and the validity of a certificate.

use maud::{Html, html};
use serde_json::Value;
use tidegate_entity::syntax::pem;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use crate::console::parts::{self, Tone, units};

/// A certificate is marked when it expires within this number of seconds: 30 days, when ACME clients renew.
const EXPIRES_SOON_S: i64 = 30 * 86_400;

/// What the console shows of a certificate. Times are in Unix seconds.
pub(super) struct CertificateFacts {
    /// The first DNS name, else the common name, else the subject.
    pub name: String,
    subject: String,
    issuer: String,
    dns_names: Vec<String>,
    not_before_s: i64,
    not_after_s: i64,
}

impl CertificateFacts {
    /// Reads the value of an entity's field. `None` for other fields than certificates, and for references to a vault.
    pub(super) fn of_field(name: &str, value: &Value) -> Option<Self> {
        let text = value.as_str().filter(|_| matches!(name, "cert" | "cert_alt"))?;
        let chain = pem::certificates(text.as_bytes()).ok()?;
        let (_, certificate) = X509Certificate::from_der(chain.first()?).ok()?;
        let alternatives = certificate.subject_alternative_name().ok().flatten();
        let alternatives = alternatives.iter().flat_map(|extension| &extension.value.general_names);
        let dns_names: Vec<String> = alternatives
            .filter_map(|name| if let GeneralName::DNSName(name) = name { Some((*name).to_owned()) } else { None })
            .collect();
        let subject = certificate.subject().to_string();
        let common_name = certificate.subject().iter_common_name().find_map(|name| name.as_str().ok());
        Some(Self {
            name: dns_names.first().map(String::as_str).or(common_name).unwrap_or(&subject).to_owned(),
            issuer: certificate.issuer().to_string(),
            not_before_s: certificate.validity().not_before.timestamp(),
            not_after_s: certificate.validity().not_after.timestamp(),
            subject,
            dns_names,
        })
    }

    pub(super) fn badge(&self, now_s: i64) -> Html {
        let (tone, text) = validity(self.not_before_s, self.not_after_s, now_s);
        parts::badge(tone, &text)
    }

    pub(super) fn facts(&self, now_s: i64) -> Html {
        let time = |unix_s: i64| parts::time(unix_s.max(0).unsigned_abs().saturating_mul(1_000));
        html! {
            dl.facts {
                dt { "Valid until" } dd { (time(self.not_after_s)) " " (self.badge(now_s)) }
                dt { "Valid from" } dd { (time(self.not_before_s)) }
                dt { "Subject" } dd { (parts::text(&self.subject)) }
                @if !self.dns_names.is_empty() { dt { "DNS names" } dd { (parts::text(&self.dns_names.join(", "))) } }
                dt { "Issuer" } dd { (parts::text(&self.issuer)) }
            }
        }
    }
}

fn validity(not_before_s: i64, not_after_s: i64, now_s: i64) -> (Tone, String) {
    let span = units::span(not_after_s.abs_diff(now_s));
    match not_after_s.saturating_sub(now_s) {
        ..0 => (Tone::Bad, format!("expired {span} ago")),
        _ if now_s < not_before_s => (Tone::Warn, "not valid yet".to_owned()),
        0..EXPIRES_SOON_S => (Tone::Warn, format!("expires in {span}")),
        _ => (Tone::Good, format!("valid for {span}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validity_is_told_in_words() {
        let on_day = |day: i64| validity(10 * 86_400, 100 * 86_400, day * 86_400).1;
        let expected = ["not valid yet", "valid for 80 d", "expires in 20 d", "expired 5 d ago"];
        assert_eq!([5, 20, 80, 105].map(on_day), expected);
    }
}
