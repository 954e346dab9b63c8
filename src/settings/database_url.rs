//! Decides whether `database_url` or the variable `DATABASE_URL` applies, and turns its parts into the settings `pg_*`.
//!
//! Other programs use `DATABASE_URL`, too. So it never replaces a database that the node has without it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use tidegate_store::local_snapshot::LocalSnapshot;
use tidegate_store::postgres::ConnectionParameters;

use crate::settings::connection_url::{self, ConnectionUrl};
use crate::settings::raw::RawSettings;
use crate::settings::reader::SettingsReader;
use crate::settings::stray_characters;
use crate::settings::value::SettingValue;

const VARIABLE: &str = "DATABASE_URL";

/// The settings that name a database. With any of them, the variable is ignored.
const NAMING: [&str; 5] = ["pg_host", "pg_port", "pg_user", "pg_password", "pg_database"];

/// Applies the URL to the settings in `reader`, and returns the parameters for which there are no settings.
pub(super) fn apply(
    reader: &mut SettingsReader,
    raw: &RawSettings,
    environment: &BTreeMap<String, String>,
    prefix: &Path,
) -> ConnectionParameters {
    let variable = environment.get(VARIABLE).map(|text| cleaned(text)).filter(|text| !text.is_empty());
    if reader.text("database").as_deref() != Some("postgres") {
        if raw.text("database").is_none() && variable.is_some_and(connection_url::has_scheme) {
            reader.warnings.push(format!("{VARIABLE} is ignored: set database = postgres to use PostgreSQL"));
        }
        return ConnectionParameters::default();
    }
    let url = match (reader.text("database_url"), variable) {
        (Some(_), _) if raw.text("pg_host").is_some() => {
            reader.warnings.push("database_url is ignored, because pg_host is set: remove one of the two".to_owned());
            None
        }
        (Some(text), _) => Some(connection_url::parse(cleaned(&text)).map_err(|why| format!("database_url: {why}"))),
        (None, Some(text)) => from_variable(text, reader, raw, prefix),
        (None, None) => None,
    };
    let mut parameters = match url {
        Some(Ok(url)) => set_parts(url, reader, raw),
        Some(Err(problem)) => {
            reader.add_problem(problem);
            ConnectionParameters::default()
        }
        None => ConnectionParameters::default(),
    };
    parameters.certificate_file = reader.text("pg_ssl_cert").map(PathBuf::from).or(parameters.certificate_file);
    parameters.key_file = reader.text("pg_ssl_cert_key").map(PathBuf::from).or(parameters.key_file);
    let has_tls = reader.flag("pg_ssl") || reader.flag("pg_ssl_required") || parameters.prefers_tls;
    if parameters.certificate_file.is_some() && !has_tls {
        reader.warnings.push("pg_ssl_cert has no effect without pg_ssl = on".to_owned());
    }
    if parameters.key_file.is_some() && parameters.certificate_file.is_none() {
        reader.warnings.push("pg_ssl_cert_key has no effect without pg_ssl_cert".to_owned());
    }
    parameters
}

/// Removes the blanks and quotes that environment files leave around a URL.
fn cleaned(text: &str) -> &str {
    stray_characters::unquoted(text.trim()).unwrap_or(text.trim())
}

/// Parses the variable, or warns that it is ignored.
fn from_variable(
    text: &str,
    reader: &mut SettingsReader,
    raw: &RawSettings,
    prefix: &Path,
) -> Option<Result<ConnectionUrl, String>> {
    let url = connection_url::parse(text).map_err(|why| format!("{VARIABLE}: {why}"));
    let given: Vec<_> = NAMING.into_iter().filter(|name| raw.text(name).is_some()).collect();
    let reason = match (connection_url::has_scheme(text), given.is_empty()) {
        (false, false) => return None,
        (false, true) => "it does not begin with postgres:// or postgresql://".to_owned(),
        (true, false) => format!("the database is named by {}: remove that to use the URL", given.join(", ")),
        (true, true) if !url.as_ref().is_ok_and(names_default_database) && used_default_database(reader, prefix) => {
            format!(
                "this node has used the database kong at 127.0.0.1:5432: set pg_host to keep it, or database_url = \
                 {{vault://env/{VARIABLE}}} to leave it"
            )
        }
        (true, true) => return Some(url),
    };
    reader.warnings.push(format!("{VARIABLE} is ignored, because {reason}"));
    None
}

fn names_default_database(url: &ConnectionUrl) -> bool {
    url.host.as_deref().is_none_or(|host| host == "127.0.0.1")
        && url.port.is_none_or(|port| port == 5432)
        && url.database.as_deref().is_none_or(|database| database == "kong")
}

/// Whether the local snapshot in the prefix is of the database that the defaults of `pg_*` name.
fn used_default_database(reader: &SettingsReader, prefix: &Path) -> bool {
    let schema = reader.text("pg_schema").unwrap_or_else(|| "public".to_owned());
    LocalSnapshot::new(prefix, "postgres", format!("postgres://127.0.0.1:5432/kong/{schema}")).exists()
}

/// Sets the settings that were not given to the parts of the URL. Of two demands for TLS, the stricter one holds.
fn set_parts(url: ConnectionUrl, reader: &mut SettingsReader, raw: &RawSettings) -> ConnectionParameters {
    let mut parameters = url.parameters;
    for (name, value) in [
        ("pg_host", url.host.map(SettingValue::Text)),
        ("pg_port", url.port.map(|port| SettingValue::Number(port.into()))),
        ("pg_user", url.user.map(SettingValue::Text)),
        ("pg_password", url.password.map(SettingValue::Text)),
        ("pg_database", url.database.map(SettingValue::Text)),
        ("pg_timeout", url.timeout_s.map(|seconds| SettingValue::Number(f64::from(seconds) * 1000.0))),
    ] {
        if let (Some(value), None) = (value, raw.text(name)) {
            reader.set(name, value);
        }
    }
    let verifies_name = reader.flag("pg_ssl_verify");
    parameters.accepts_any_name &= !verifies_name;
    if url.requires_tls || (verifies_name && parameters.prefers_tls) {
        reader.set("pg_ssl", SettingValue::Flag(true));
    }
    if url.verifies {
        reader.set("pg_ssl_verify", SettingValue::Flag(true));
    }
    parameters
}

#[cfg(test)]
mod tests {
    use std::io;

    use tidegate_proto::Revision;

    use super::*;
    use crate::settings::Settings;
    use crate::settings::database::Database;
    use crate::settings::raw::SettingsSources;

    const URL: &str = "postgres://ann:hush@db:6432/shop";
    const OF_URL: &str = "ann:hush@db:6432/shop";
    const DEFAULTS: &str = "kong:@127.0.0.1:5432/kong";

    fn load(environment: &[(&str, &str)]) -> Result<Settings, Vec<String>> {
        let environment = [("KONG_DATABASE", "postgres")].iter().chain(environment);
        Settings::load(&SettingsSources {
            environment: environment.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            file: None,
            prefix: None,
            read_file: &|_| Err(io::ErrorKind::NotFound.into()),
        })
    }

    fn check(environment: &[(&str, &str)], expected: &str, warning: &str) {
        let settings = load(environment).unwrap();
        let found = match &settings.database {
            Database::Postgres(pg) => {
                let password = pg.password.as_deref().unwrap_or_default();
                format!("{}:{password}@{}:{}/{}", pg.user, pg.host, pg.port, pg.database)
            }
            other => other.name().to_owned(),
        };
        let warnings = settings.warnings().join("\n");
        assert_eq!(found, expected, "{environment:?}");
        assert!(warnings.contains(warning) && warnings.is_empty() == warning.is_empty(), "{environment:?}: {warnings}");
        assert!(!format!("{warnings} {}", settings.document).contains("hush"), "{environment:?}");
    }

    #[test]
    fn the_variable_is_used_only_if_no_setting_names_a_database() {
        check(&[(VARIABLE, URL)], OF_URL, "");
        check(&[(VARIABLE, &format!("\"{URL}\"\r")), ("KONG_PG_SCHEMA", "s"), ("KONG_PG_HOST", "")], OF_URL, "");
        check(&[(VARIABLE, URL), ("KONG_PG_HOST", "own")], "kong:@own:5432/kong", "named by pg_host");
        check(&[(VARIABLE, "postgres://%"), ("KONG_PG_USER", "kong")], DEFAULTS, "named by pg_user");
        check(&[(VARIABLE, "mysql://ann:hush@db/shop")], DEFAULTS, "does not begin with postgres://");
        check(&[(VARIABLE, "mysql://ann:hush@db/shop"), ("KONG_PG_PORT", "5432")], DEFAULTS, "");
        check(&[(VARIABLE, URL), ("KONG_DATABASE", "")], "embedded", "set database = postgres");
        check(&[(VARIABLE, "postgres://%"), ("KONG_DATABASE", "off")], "off", "");
    }

    #[test]
    fn a_node_that_has_used_the_default_database_keeps_it() {
        let folder = tempfile::tempdir().unwrap();
        let prefix = ("KONG_PREFIX", folder.path().to_str().unwrap());
        let save = |origin: &str| {
            LocalSnapshot::new(folder.path(), "postgres", origin).save_entities(Revision::new(1, 1), &[]).unwrap();
        };
        save("postgres://db:6432/shop/public");
        check(&[prefix, (VARIABLE, URL)], OF_URL, "");
        save("postgres://127.0.0.1:5432/kong/public");
        check(&[prefix, (VARIABLE, URL)], DEFAULTS, "this node has used the database kong");
        check(&[prefix, (VARIABLE, "postgres://ann:hush@127.0.0.1/kong")], "ann:hush@127.0.0.1:5432/kong", "");
        check(&[prefix, (VARIABLE, URL), ("KONG_DATABASE_URL", "{vault://env/DATABASE_URL}")], OF_URL, "");
    }

    #[test]
    fn the_setting_precedes_the_variable_and_other_settings_replace_its_parts() {
        check(&[(VARIABLE, "postgres://other"), ("KONG_DATABASE_URL", URL)], OF_URL, "");
        check(&[("TIDEGATE_DATABASE_URL", URL), ("KONG_PG_PASSWORD", "own")], "ann:own@db:6432/shop", "");
        check(&[("TIDEGATE_DATABASE_URL", URL), ("KONG_PG_HOST", "own")], "kong:@own:5432/kong", "pg_host is set");
    }

    #[test]
    fn the_stricter_demand_for_tls_holds() {
        for (query, setting, expected) in [
            ("sslmode=disable", ("KONG_PG_SSL", "on"), (true, false, false)),
            ("sslmode=require", ("KONG_PG_SSL", "off"), (true, false, false)),
            ("sslmode=verify-ca", ("KONG_PG_SSL_VERIFY", "off"), (true, true, true)),
            ("sslmode=verify-ca", ("KONG_PG_SSL_VERIFY", "on"), (true, true, false)),
            ("", ("KONG_PG_SSL_VERIFY", "on"), (true, true, false)),
        ] {
            let settings = load(&[(VARIABLE, &format!("{URL}?{query}")), setting]).unwrap();
            let Database::Postgres(pg) = &settings.database else { panic!("{query}") };
            assert_eq!((pg.ssl, pg.ssl_verify, settings.postgres_parameters.accepts_any_name), expected, "{query}");
        }
    }

    #[test]
    fn a_url_in_another_setting_is_refused_without_being_shown() {
        for name in ["KONG_PG_HOST", "KONG_DATABASE"] {
            let problems = load(&[(name, URL)]).unwrap_err().join("\n");
            assert!(problems.contains("database_url") && !problems.contains("hush"), "{problems}");
        }
    }
}
