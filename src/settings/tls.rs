//! Settings for TLS versions, cipher suites and session tickets of the listeners.

use rustls::CipherSuite;
use tidegate_core::listen::tls::options::{ServerTlsOptions, TLS12_SUITES};

use crate::settings::reader::SettingsReader;

/// Reads the profile in `ssl_cipher_suite`. As in Kong, the settings for versions and ciphers apply to the profile
/// `custom` only, unless they are given as directives of nginx.
pub fn server_options(reader: &mut SettingsReader) -> ServerTlsOptions {
    let default = ServerTlsOptions::default();
    let suite = reader.text("ssl_cipher_suite").unwrap_or_default();
    let options = match suite.as_str() {
        "intermediate" => default,
        "modern" => ServerTlsOptions { tls12_suites: Vec::new(), ..default },
        "fips" => ServerTlsOptions {
            tls12_suites: suites("AESGCM"),
            tls13: false,
            only_nist_curves: true,
            prefer_server_order: true,
            ..default
        },
        "custom" => default,
        "old" => {
            reader.add_problem(
                "ssl_cipher_suite: the suite 'old' needs TLS 1.0 and 1.1, which tidegate does not support: use \
                 'intermediate'"
                    .to_owned(),
            );
            default
        }
        other => {
            reader.add_problem(format!("Undefined cipher suite {other}"));
            default
        }
    };
    let options = customised(options, reader, suite == "custom");
    ServerTlsOptions { session_tickets: reader.flag("ssl_session_tickets"), ..options }
}

/// Applies the settings for versions and ciphers to a profile: all if `is_custom`, else those given as directives.
fn customised(mut options: ServerTlsOptions, reader: &mut SettingsReader, is_custom: bool) -> ServerTlsOptions {
    let applies = |reader: &SettingsReader, name| is_custom || reader.from_directives.contains(name);
    let mut has_tls12 = !options.tls12_suites.is_empty();
    if applies(reader, "ssl_protocols") {
        let versions = reader.parsed("ssl_protocols", "TLSv1.2, TLSv1.3, or both separated by a space", |text| {
            let has = |version: &str| text.split_whitespace().any(|word| word == version);
            let versions = (has("TLSv1.2"), has("TLSv1.3"));
            (versions != (false, false)).then_some(versions)
        });
        (has_tls12, options.tls13) = versions.unwrap_or((true, true));
    }
    let listed = applies(reader, "ssl_ciphers").then(|| {
        reader.parsed("ssl_ciphers", "names of ciphers for TLS 1.2, as in ECDHE-RSA-AES128-GCM-SHA256", |text| {
            Some(suites(text)).filter(|suites| !suites.is_empty())
        })
    });
    options.tls12_suites = match listed.flatten() {
        _ if !has_tls12 => Vec::new(),
        Some(listed) => listed,
        None if options.tls12_suites.is_empty() => suites("ALL"),
        None => options.tls12_suites,
    };
    if applies(reader, "ssl_prefer_server_ciphers") {
        options.prefer_server_order = reader.flag("ssl_prefer_server_ciphers");
    }
    options
}

/// Returns the supported cipher suites of an OpenSSL cipher list, in its order. Unknown ciphers are skipped.
fn suites(list: &str) -> Vec<CipherSuite> {
    let mut chosen: Vec<(&str, CipherSuite)> = Vec::new();
    for word in list.split([':', ' ', ',']).filter(|word| !word.is_empty()) {
        match word.strip_prefix(['!', '-']) {
            Some(excluded) => chosen.retain(|(name, _)| !is_in_class(name, excluded)),
            None => chosen.extend(TLS12_SUITES.iter().filter(|(name, _)| is_in_class(name, word))),
        }
    }
    let mut suites = Vec::new();
    for (_, suite) in chosen {
        if !suites.contains(&suite) {
            suites.push(suite);
        }
    }
    suites
}

/// Whether a cipher belongs to a class such as `ECDHE+AESGCM`, or has this name.
fn is_in_class(cipher: &str, class: &str) -> bool {
    class.split('+').all(|part| match part {
        "ALL" | "DEFAULT" | "HIGH" | "ECDHE" | "EECDH" | "kECDHE" | "kEECDH" | "TLSv1.2" => true,
        "AES" | "AESGCM" => cipher.contains("AES"),
        "aRSA" => cipher.contains("-RSA-"),
        "aECDSA" => cipher.contains("-ECDSA-"),
        "ECDSA" | "AES128" | "AES256" | "CHACHA20" | "SHA256" | "SHA384" => cipher.split('-').any(|word| word == part),
        name => name == cipher,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cipher_lists_are_read_like_openssl_does() {
        let check = |list: &str, expected: &[usize]| {
            let expected: Vec<_> = expected.iter().map(|at| TLS12_SUITES[*at].1).collect();
            assert_eq!(suites(list), expected, "{list}");
        };
        check("ECDHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384:DHE-RSA-AES128-GCM-SHA256", &[4, 0]);
        check("HIGH:!aNULL:!MD5", &[0, 1, 2, 3, 4, 5]);
        check("ECDHE+AESGCM:ECDHE+CHACHA20:!ECDSA", &[3, 4, 5]);
        check("HIGH:!CHACHA20:!AES256", &[1, 4]);
        check("AES128-SHA:RC4-MD5", &[]);
    }
}
