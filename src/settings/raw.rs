//! Collects the text of each setting, before it is parsed.
//!
//! The sources, in order of precedence: the command line, environment variables `TIDEGATE_<NAME>`, then `KONG_<NAME>`,
//! then the configuration file. An empty variable resets the setting to its default. A variable `<NAME>_FILE` contains
//! the path of a file with the value; for Kong, the entrypoint of the container image supports these.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use tidegate_entity::syntax::{invisible, saved_text};

use crate::settings::conf_file::{self, ConfPair};
use crate::settings::property::{Effect, Property};
use crate::settings::table::{self, PROPERTIES};
use crate::settings::unknown_names::{self, NameVerdict};
use crate::settings::{directives, listen, stray_characters, value};

/// Configuration files that are tried in this order if none is given on the command line.
pub const DEFAULT_FILES: [&str; 3] = ["/etc/tidegate/tidegate.conf", "/etc/kong/kong.conf", "/etc/kong.conf"];

/// Prefixes of the environment variables, from the lowest precedence to the highest.
const MARKERS: [&str; 2] = ["KONG_", "TIDEGATE_"];

/// The secrets without which the node lets others in.
pub(super) const GUARDS: [&str; 3] = ["admin_token", "admin_token_readonly", "cluster_secret"];

/// The settings to which a directive of nginx adds its value, where it replaces that of others.
const CUMULATIVE: [&str; 2] = ["trusted_ips", "nginx_http_lua_shared_dict"];

/// Maximum size in bytes of a configuration file and of a file named by a `<NAME>_FILE` variable.
const FILE_BYTES_MAX: usize = 1 << 20;

/// The sources of the settings.
pub struct SettingsSources<'a> {
    pub environment: BTreeMap<String, String>,
    /// Path given with `-c`. The file must exist.
    pub file: Option<PathBuf>,
    /// Prefix given with `-p`.
    pub prefix: Option<String>,
    pub read_file: &'a dyn Fn(&Path) -> io::Result<Vec<u8>>,
}

/// The unparsed text of each setting that was given, and names that are not settings.
#[derive(Clone, Debug, Default)]
pub struct RawSettings {
    texts: BTreeMap<&'static str, String>,
    /// Path of the configuration file, if one was read.
    pub file: Option<PathBuf>,
    /// Names with the prefix `nginx_` that stand for no setting; Kong passes these to nginx.
    pub directives: Vec<String>,
    /// Names that are not settings, from the file and from variables with the prefix `KONG_` or `TIDEGATE_`.
    pub unknown: Vec<String>,
    /// Numbers of the file's lines that are not `name = value`, counted from 1.
    pub invalid_lines: Vec<usize>,
    /// Values of the names with the prefix `nginx_` that are not in the table, until all sources are read.
    directive_texts: BTreeMap<String, String>,
    /// The values of the names with the prefix `nginx_` as they were given, each with one or several directives.
    given_directives: BTreeMap<String, String>,
    /// The settings whose text comes from a directive of nginx.
    pub(super) from_directives: BTreeSet<&'static str>,
    /// Mistakes that prevent a start.
    problems: Vec<String>,
    /// Probable mistakes, each with its place.
    pub(super) warnings: Vec<String>,
    /// Lines and variables that are meant to protect the Admin API but have no effect, each with its place.
    pub(super) admin_attempts: Vec<String>,
}

impl RawSettings {
    pub(super) fn with_text(&self, name: &'static str, text: &str) -> Self {
        let mut changed = self.clone();
        changed.texts.insert(name, text.to_owned());
        changed
    }

    /// Reads all sources. Also returns the mistakes that prevent a start.
    pub fn collect(sources: &SettingsSources<'_>) -> (Self, Vec<String>) {
        let mut raw = Self::default();
        if let Err(problem) = raw.add_file(sources) {
            raw.problems.push(problem);
        }
        MARKERS.into_iter().for_each(|marker| raw.add_environment(marker, sources));
        raw.refuse_restrictions(sources);
        raw.apply_directives();
        if let Some(prefix) = sources.prefix.as_ref().filter(|prefix| !prefix.is_empty()) {
            raw.texts.insert("prefix", prefix.clone());
        }
        let problems = std::mem::take(&mut raw.problems);
        (raw, problems)
    }

    /// Returns the text of a setting, if it was given.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.texts.get(name).map(String::as_str)
    }

    fn add_file(&mut self, sources: &SettingsSources<'_>) -> Result<(), String> {
        let Some((path, bytes)) = find_file(sources)? else { return Ok(()) };
        let file = conf_file::parse(&decode(&bytes).map_err(|why| format!("{}: {why}", path.display()))?);
        if file.is_declarative() {
            return Err(format!(
                "{} is a declarative configuration, not a file of settings: check it with `tidegate config parse`, and \
                 name it in declarative_config",
                path.display()
            ));
        }
        let place = |line: usize| format!("{}, line {line}", path.display());
        for ConfPair { line, name, value, may_be_cut } in file.pairs {
            let name = setting_name(&name);
            if may_be_cut && table::property(&name).is_some_and(|property| property.secret) {
                let text =
                    format!("{}: {name} ends at the '#', which begins a comment: write it as '\\#'", place(line));
                if value.is_empty() { self.problems.push(text) } else { self.warnings.push(text) }
            }
            self.set(&name, &value, &place(line), false);
            // A line of a systemd unit.
            if name == "environment" {
                self.add_invalid_line(&value, &place(line));
            }
        }
        for (line, text) in file.invalid_lines {
            self.add_invalid_line(&text, &place(line));
            self.invalid_lines.push(line);
        }
        self.file = Some(path);
        Ok(())
    }

    /// Reports a line that is not `name = value`. Messages do not quote it, because it can hold a secret.
    fn add_invalid_line(&mut self, line: &str, place: &str) {
        let text = format!("{place} is not of the form 'name = value'");
        let first_word = line.split([' ', '\t', ':', '=']).next().unwrap_or_default();
        let names: Vec<String> = unknown_names::names_in_line(line).iter().map(|name| setting_name(name)).collect();
        match unknown_names::judge(&setting_name(first_word), false) {
            NameVerdict::Refuse(setting) => self.problems.push(format!("{text}, and {setting} restricts access")),
            _ if names.iter().any(|name| unknown_names::admin_attempt(name, true).is_some()) => {
                self.admin_attempts.push(format!("{text}: admin_token is not set by it"));
            }
            verdict => match (names.iter().find(|name| unknown_names::is_restriction(name)), verdict) {
                (Some(name), _) => self.problems.push(format!("{text}, and {name} restricts access")),
                (_, NameVerdict::Warn(Some(name))) => self.warnings.push(format!("{text}: {name} is not set by it")),
                _ => self.warnings.push(format!("{text}: it is ignored")),
            },
        }
    }

    /// Reads the environment variables that begin with `marker`.
    fn add_environment(&mut self, marker: &str, sources: &SettingsSources<'_>) {
        for (variable, value) in &sources.environment {
            // An environment file can leave a byte order mark or blanks around a name.
            let variable = variable.trim_start_matches('\u{feff}').trim();
            let Some(name) = variable.strip_prefix(marker).map(str::to_lowercase) else {
                if let Some(name) = variable.to_lowercase().strip_prefix(&marker.to_lowercase()) {
                    self.add_unknown(name, value, &format!("{variable} (variables are written in capitals)"), true);
                }
                continue;
            };
            let is_setting = |name: &&str| table::property(name).is_some();
            match name.strip_suffix("_file").filter(is_setting).filter(|_| !is_setting(&name.as_str())) {
                None => self.set(&name, value, variable, marker == "KONG_"),
                Some(name) => match secret_file(variable, value.trim(), sources) {
                    Ok(Some(text)) if text.trim().is_empty() && is_guard(name) => {
                        self.problems.push(format!("{variable}: {value} is empty, which would turn off {name}"));
                    }
                    Ok(Some(text)) => self.set(name, &text, variable, false),
                    Ok(None) if is_guard(name) => self.warnings.push(format!("{variable} is empty, so it is ignored")),
                    Ok(None) => {}
                    Err(problem) => self.problems.push(problem),
                },
            }
        }
    }

    /// Sets the text of a setting or directive, replacing an earlier one. `place` names the line or variable for
    /// messages. `is_shared`: other programs use variables with the same prefix.
    fn set(&mut self, name: &str, text: &str, place: &str, is_shared: bool) {
        if !name.starts_with("nginx_") || text.trim().is_empty() {
            self.directive_texts.remove(name);
            self.given_directives.remove(name);
            return match table::property(name) {
                Some(property) => self.set_property(property, text, place),
                None if name.starts_with("nginx_") => {}
                None => self.add_unknown(name, text, place, is_shared),
            };
        }
        self.given_directives.insert(name.to_owned(), text.to_owned());
        let mut of_value = BTreeMap::<String, String>::new();
        for (name, text) in directives::expand(name, text) {
            of_value.entry(name).and_modify(|earlier| *earlier += &format!(", {text}")).or_insert(text);
        }
        for (name, text) in of_value {
            match table::property(&name) {
                Some(property) => self.set_property(property, &text, place),
                None => drop(self.directive_texts.insert(name, text)),
            }
        }
    }

    /// Sets the text of a setting. An empty text resets the setting to its default.
    fn set_property(&mut self, property: &'static Property, given: &str, place: &str) {
        let name = property.name;
        let (text, oddity) = stray_characters::clean(property, given);
        self.warnings.extend(oddity.map(|oddity| format!("{place}: {name} {oddity}")));
        if !text.is_empty() {
            self.texts.insert(name, text.to_owned());
            return;
        }
        let hides_a_token = self.texts.remove(name).is_some() && name.starts_with("admin_token");
        match (is_guard(name), given.is_empty()) {
            // Compose files and shells make an empty value of a variable that somebody forgot to set.
            (true, true) if hides_a_token => self.admin_attempts.push(format!(
                "{place}: {name} is empty, which turns off the token that is set elsewhere: remove one of the two"
            )),
            (true, true) => self.warnings.push(format!("{place}: {name} is empty, so it is turned off")),
            (true, false) => self.problems.push(format!("{place}: {name} is only white space: set it, or remove it")),
            (false, _) => {}
        }
    }

    fn add_unknown(&mut self, name: &str, text: &str, place: &str, is_shared: bool) {
        let unknown = format!("{place}: unknown setting '{}'", invisible::reveal(name).escape_debug());
        let text = stray_characters::unquoted(text.trim()).unwrap_or(text.trim()).to_lowercase();
        let is_on = !matches!(text.as_str(), "" | "off" | "false");
        let attempt = unknown_names::admin_attempt(name, is_shared).filter(|_| is_on);
        match unknown_names::judge(name, is_shared) {
            NameVerdict::Refuse(setting) => self.problems.push(near_restriction(&unknown, setting)),
            _ if attempt.is_some() => self.admin_attempts.extend(attempt.map(|why| format!("{unknown}: {why}"))),
            NameVerdict::Warn(Some(setting)) => self.warnings.push(format!("{unknown}: did you mean '{setting}'?")),
            NameVerdict::Warn(None) => self.warnings.push(format!("{unknown}, which is ignored")),
            NameVerdict::Foreign => {}
        }
        if !self.unknown.iter().any(|known| known == name) {
            self.unknown.push(name.to_owned());
        }
    }

    /// Refuses the directives of nginx that restrict access, but would have no effect.
    fn refuse_restrictions(&mut self, sources: &SettingsSources<'_>) {
        let read_file = |path: &str| decode(&(sources.read_file)(Path::new(path)).ok()?).ok();
        let serves_streams = self.text("stream_listen").is_some_and(|text| listen::is_on(&value::items(text)));
        let given = std::mem::take(&mut self.given_directives);
        for (name, text) in given.iter().flat_map(|(name, text)| directives::expand(name, text)) {
            let is_setting = table::property(&name).is_some() || directives::setting(&name, supported).is_some();
            if is_setting || (directives::is_of_streams(&name) && !serves_streams) {
                continue;
            }
            let text = stray_characters::unquoted(&text).unwrap_or(&text);
            let typo = || match unknown_names::judge(&name, true) {
                NameVerdict::Refuse(setting)
                    if setting != name && text != "off" && !directives::is_of_streams(&name) =>
                {
                    Some(near_restriction(&format!("unknown setting '{name}'"), setting))
                }
                _ => None,
            };
            self.problems.extend(directives::refusal(&name, text, read_file).or_else(typo));
        }
    }

    /// Turns the directives of nginx into settings where there is one.
    fn apply_directives(&mut self) {
        for (name, text) in directives::in_order(std::mem::take(&mut self.directive_texts)) {
            let text = stray_characters::unquoted(&text).unwrap_or(&text);
            let Some(directives::DirectiveSetting { setting, overrides }) = directives::setting(&name, supported)
            else {
                self.directives.push(name);
                continue;
            };
            let text = match self.texts.get(setting) {
                Some(earlier) if CUMULATIVE.contains(&setting) => format!("{earlier}, {text}"),
                Some(_) if !overrides => continue,
                _ => text.to_owned(),
            };
            self.texts.insert(setting, text);
            self.from_directives.insert(setting);
        }
    }
}

/// Returns the name of a setting that has an effect.
fn supported(name: &str) -> Option<&'static str> {
    table::property(name).filter(|property| property.effect == Effect::Supported).map(|property| property.name)
}

/// Returns the setting that an environment variable sets, directly or through a file.
pub(crate) fn setting_of_variable(variable: &str) -> Option<&'static str> {
    let name = MARKERS.iter().find_map(|marker| variable.strip_prefix(marker))?.to_lowercase();
    supported(&name).or_else(|| supported(name.strip_suffix("_file")?))
}

/// Returns a name of the file as the table has it. People also write the names of the environment variables there.
fn setting_name(name: &str) -> String {
    let name = name.to_uppercase();
    MARKERS.iter().find_map(|marker| name.strip_prefix(marker)).unwrap_or(&name).to_lowercase()
}

/// Whether the setting is a secret without which the node lets others in.
pub(super) fn is_guard(name: &str) -> bool {
    GUARDS.contains(&name)
}

fn near_restriction(unknown: &str, setting: &str) -> String {
    format!("{unknown}: did you mean '{setting}', which restricts access? Correct the name, or remove it")
}

/// Returns the text of a file of settings.
fn decode(bytes: &[u8]) -> Result<String, String> {
    if bytes.len() > FILE_BYTES_MAX {
        return Err(format!("the file is longer than {FILE_BYTES_MAX} bytes"));
    }
    saved_text::read(bytes).map(Into::into)
}

/// Returns the environment variables with UTF-8 values, and errors for variables with the prefix `TIDEGATE_` or `KONG_`
/// that have others.
pub fn environment() -> (BTreeMap<String, String>, Vec<String>) {
    let mut text = BTreeMap::new();
    let mut problems = Vec::new();
    for (name, value) in std::env::vars_os() {
        let Ok(name) = name.into_string() else { continue };
        match value.into_string() {
            Ok(value) => {
                text.insert(name, value);
            }
            Err(_) if name.starts_with("TIDEGATE_") || name.starts_with("KONG_") => {
                problems.push(format!("the environment variable {name} is not UTF-8 text"));
            }
            Err(_) => {}
        }
    }
    (text, problems)
}

/// Returns the path and the content of the configuration file. `None` if none was given and no default file exists.
fn find_file(sources: &SettingsSources<'_>) -> Result<Option<(PathBuf, Vec<u8>)>, String> {
    let read = |path: &Path| match (sources.read_file)(path) {
        Ok(bytes) => Ok(Some((path.to_owned(), bytes))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    };
    if let Some(path) = &sources.file {
        return read(path)?.ok_or_else(|| format!("no file at: {}", path.display())).map(Some);
    }
    for path in DEFAULT_FILES {
        if let Some(found) = read(Path::new(path))? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Returns the content of the file at `path`, the value of a `<NAME>_FILE` variable, without trailing line breaks.
/// `None` if the variable is empty.
fn secret_file(variable: &str, path: &str, sources: &SettingsSources<'_>) -> Result<Option<String>, String> {
    let plain = variable.strip_suffix("_FILE").unwrap_or(variable);
    if path.is_empty() {
        return Ok(None);
    }
    if sources.environment.get(plain).is_some_and(|value| !value.is_empty()) {
        return Err(format!("both {plain} and {variable} are set (but are exclusive)"));
    }
    let bytes =
        (sources.read_file)(Path::new(path)).map_err(|error| format!("{variable}: cannot read {path}: {error}"))?;
    let text = decode(&bytes).map_err(|why| format!("{variable}: {path}: {why}"))?;
    Ok(Some(text.trim_end_matches('\n').to_owned()))
}

/// Returns the names of all given settings that have no effect.
pub fn without_effect(raw: &RawSettings) -> Vec<&str> {
    PROPERTIES
        .iter()
        .filter(|property| property.effect == Effect::Ignored)
        .filter(|property| raw.text(property.name).is_some_and(|text| text != property.default))
        .map(|property| property.name)
        .chain(raw.directives.iter().map(String::as_str))
        .chain(lacking_another_setting(raw))
        .collect()
}

/// Returns the names of the given settings that have an effect only if another setting has a certain value.
fn lacking_another_setting(raw: &RawSettings) -> impl Iterator<Item = &str> {
    const NEEDS: [(&[&str], &str, &[&str]); 3] = [
        (&["ssl_protocols", "ssl_ciphers", "ssl_prefer_server_ciphers"], "ssl_cipher_suite", &["custom"]),
        (&["database_url"], "database", &["postgres"]),
        (&["client_ssl_cert", "client_ssl_cert_key"], "client_ssl", &["on", "true"]),
    ];
    let has_value = |name, values: &[&str]| raw.text(name).is_some_and(|text| values.contains(&&*text.to_lowercase()));
    let unmet = NEEDS.into_iter().filter(move |(_, other, values)| !has_value(other, values));
    let is_given = |name: &&str| raw.text(name).is_some() && !raw.from_directives.contains(name);
    let is_gzip_off = !has_value("nginx_proxy_gzip", &["on", "true"]);
    let of_gzip = raw.texts.keys().copied().filter(move |name| is_gzip_off && name.starts_with("nginx_proxy_gzip_"));
    unmet.flat_map(|(names, ..)| names.iter().copied()).filter(is_given).chain(of_gzip)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "log_level = warn\npg_user = from-file\nodd\nfuture_thing = 1\n";

    fn read(path: &Path) -> io::Result<Vec<u8>> {
        match path.to_str() {
            Some("a.conf") => Ok(FILE.into()),
            Some("secret") => Ok(b"hush\n".into()),
            Some("bytes") => Ok(vec![0xff]),
            _ => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn gather(file: Option<&str>, environment: &[(&str, &str)]) -> (RawSettings, Vec<String>) {
        RawSettings::collect(&SettingsSources {
            environment: environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            file: file.map(PathBuf::from),
            prefix: None,
            read_file: &read,
        })
    }

    #[test]
    fn tidegate_variables_override_kong_variables_and_the_file() {
        let check = |environment: &[(&str, &str)], expected| {
            assert_eq!(gather(Some("a.conf"), environment).0.text("pg_user"), expected);
        };
        check(&[], Some("from-file"));
        check(&[("KONG_PG_USER", "k")], Some("k"));
        check(&[("KONG_PG_USER", "k"), ("TIDEGATE_PG_USER", "t")], Some("t"));
        check(&[("KONG_PG_USER", "k"), ("TIDEGATE_PG_USER", "")], None);
        check(&[("KONG_PG_USER", "")], None);
    }

    #[test]
    fn a_named_file_must_exist() {
        assert_eq!(gather(Some("gone.conf"), &[]).1, ["no file at: gone.conf"]);
        assert!(gather(None, &[]).1.is_empty());
    }

    #[test]
    fn file_that_is_not_utf8_is_rejected() {
        assert_eq!(gather(Some("bytes"), &[]).1.len(), 1);
    }

    #[test]
    fn values_are_read_from_named_files() {
        let (raw, problems) = gather(None, &[("KONG_PG_PASSWORD_FILE", "secret")]);
        assert_eq!((raw.text("pg_password"), problems.len()), (Some("hush"), 0));
        let (_, problems) = gather(None, &[("KONG_PG_PASSWORD_FILE", "secret"), ("KONG_PG_PASSWORD", "x")]);
        assert_eq!(problems, ["both KONG_PG_PASSWORD and KONG_PG_PASSWORD_FILE are set (but are exclusive)"]);
    }

    #[test]
    fn unknown_names_are_collected_not_rejected() {
        let (raw, problems) = gather(
            Some("a.conf"),
            &[("KONG_NGINX_HTTP_TCP_NODELAY", "on"), ("KONG_SERVICE_PORT", "1"), ("KONG_WASM", "on")],
        );
        assert!(problems.is_empty());
        assert_eq!(raw.unknown, ["future_thing", "service_port"]);
        assert_eq!(without_effect(&raw), ["wasm", "nginx_http_tcp_nodelay"]);
        assert_eq!(raw.invalid_lines, [3]);
    }

    #[test]
    fn ignored_properties_with_their_default_are_not_reported() {
        assert!(without_effect(&gather(None, &[("KONG_NGINX_DAEMON", "off")]).0).is_empty());
    }
}
