//! Resolves references to secrets in the configs of plugins, in certificates, in credentials and in settings.
//!
//! A reference has the form `{vault://VAULT/RESOURCE}`, or `{vault://VAULT/RESOURCE/MEMBER}` for a member of a JSON
//! object. VAULT is `env`, the environment of the process, or the prefix of an entity of the kind `vaults`. The option
//! `?prefix=…` replaces the config of the vault.
//!
//! References are resolved when the data plane's snapshot is built. Only what is built from an entity contains the
//! secrets; entities, responses and exports contain the references. Kong uses an empty string for a missing secret.
//! Here it is an error, because an empty password could give access to a service.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use serde_json::Value;

use crate::declare::rules::{is_reference, is_vault_reference};
use crate::declare::{Field, FieldType};
use crate::doc::Doc;
use crate::kind::Kind;

/// The vault that needs no entity.
const ENVIRONMENT: &str = "env";
/// The fields of credentials and tokens by which a client authenticates. They are not `referenceable`, because the schemas
/// are those of Kong.
const CREDENTIAL_FIELDS: [&str; 9] = [
    "key",
    "username",
    "client_id",
    "secret",
    "password",
    "client_secret",
    "rsa_public_key",
    "access_token",
    "refresh_token",
];

/// The secrets that references can be resolved to: environment variables, which each vault finds by a prefix.
#[derive(Clone, Default)]
pub struct Secrets {
    /// Environment variables by name.
    environment: Arc<BTreeMap<String, String>>,
    /// Beginning of the variable names for each vault, by the vault's prefix.
    vaults: HashMap<String, String>,
}

/// The parts of a reference, percent-decoded.
struct SecretReference<'a> {
    vault: &'a str,
    resource: Cow<'a, str>,
    /// Name of a member, if the secret is a JSON object.
    member: Option<Cow<'a, str>>,
    /// Beginning of the variable's name, if it replaces the vault's.
    prefix: Option<Cow<'a, str>>,
    /// 2 selects the previous secret, whose variable has the suffix `_PREVIOUS`. Any other number selects the current
    /// one.
    version: u32,
}

/// Does not show secrets.
impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").field("vaults", &self.vaults).finish_non_exhaustive()
    }
}

impl Secrets {
    /// Creates the vault `env` for the variables of `environment` whose names begin with `prefix`.
    pub fn new(environment: BTreeMap<String, String>, prefix: &str) -> Self {
        let vaults = HashMap::from([(ENVIRONMENT.to_owned(), prefix.to_owned())]);
        Self { environment: Arc::new(environment), vaults }
    }

    /// Returns these secrets with the given vaults in addition to `env`. Each has the vault's prefix, and the beginning
    /// of the names of its variables.
    #[must_use]
    pub fn with_vaults<'a>(&self, vaults: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let own = self.vaults.get_key_value(ENVIRONMENT).map(|(name, prefix)| (name.clone(), prefix.clone()));
        let added = vaults.into_iter().map(|(name, prefix)| (name.to_owned(), prefix.to_owned()));
        Self { environment: self.environment.clone(), vaults: added.chain(own).collect() }
    }

    /// Returns the secret that a reference stands for. The error does not contain secrets.
    ///
    /// `{vault://env/a-b}` is the environment variable `A_B`, and `{vault://env/a-b#2}` the variable `A_B_PREVIOUS`.
    pub fn resolve(&self, reference: &str) -> Result<String, String> {
        let SecretReference { vault, resource, member, prefix, version } = SecretReference::parse(reference)?;
        let own_prefix = self.vaults.get(vault).ok_or_else(|| format!("vault not found ({vault})"))?;
        let prefix = prefix.as_deref().unwrap_or(own_prefix);
        let suffix = if version == 2 { "_previous" } else { "" };
        let variable = format!("{prefix}{resource}{suffix}").to_uppercase().replace('-', "_");
        let text =
            self.environment.get(&variable).ok_or_else(|| format!("environment variable {variable} is not set"))?;
        match member {
            None => Ok(text.clone()),
            Some(member) => json_member(text, &member).ok_or_else(|| format!("{variable} has no text '{member}'")),
        }
    }

    /// Replaces all references in the fields that accept them. The error names the first field whose reference cannot
    /// be resolved.
    pub fn resolve_fields(&self, fields: &[Field], doc: &mut Doc) -> Result<(), String> {
        for field in fields {
            if let Some(value) = doc.get_mut(field.name) {
                self.resolve_field(field, value).map_err(|error| format!("{}{error}", field.name))?;
            }
        }
        Ok(())
    }

    /// As `resolve`, for a secret that admits clients. Everybody knows an empty one, and the text of a reference.
    pub fn resolve_credential(&self, reference: &str) -> Result<String, String> {
        let secret = self.resolve(reference).map_err(|error| format!("cannot resolve '{reference}': {error}"))?;
        if secret.is_empty() || is_reference(secret.as_bytes()) {
            return Err(format!("'{reference}' is empty or another reference: set its variable to the secret"));
        }
        Ok(secret)
    }

    /// Turns the document of a credential into the one that a write of its secrets would have stored.
    pub fn resolve_credential_fields(&self, kind: Kind, doc: &mut Doc) -> Result<(), String> {
        let mut resolved = Vec::new();
        for name in CREDENTIAL_FIELDS {
            if let Some(Value::String(text)) = doc.get_mut(name).filter(|value| is_vault_reference(value)) {
                *text = self.resolve_credential(text).map_err(|error| format!("{name}: {error}"))?;
                resolved.push(name);
            }
        }
        if let Some(hash_secrets) = kind.hash_secrets {
            hash_secrets(doc, &|name| resolved.contains(&name));
        }
        Ok(())
    }

    /// Replaces the references in one value. The error begins with the rest of the field's path.
    fn resolve_field(&self, field: &Field, value: &mut Value) -> Result<(), String> {
        if field.referenceable && is_vault_reference(value) {
            let reference = value.as_str().unwrap_or_default();
            let secret = self.resolve(reference).map_err(|error| format!(": cannot resolve '{reference}': {error}"))?;
            *value = secret.into();
            return Ok(());
        }
        match (&field.field_type, value) {
            (FieldType::Record(record), Value::Object(members)) => {
                self.resolve_fields(record.fields, members).map_err(|error| format!(".{error}"))
            }
            (FieldType::Array(element) | FieldType::Set(element), Value::Array(elements)) => {
                elements.iter_mut().try_for_each(|value| self.resolve_field(element, value))
            }
            (FieldType::Map { values, .. }, Value::Object(members)) => {
                members.iter_mut().try_for_each(|(name, value)| {
                    self.resolve_field(values, value).map_err(|error| format!(".{name}{error}"))
                })
            }
            _ => Ok(()),
        }
    }
}

impl<'a> SecretReference<'a> {
    fn parse(text: &'a str) -> Result<Self, String> {
        let url = text.strip_prefix("{vault://").and_then(|rest| rest.strip_suffix('}')).unwrap_or_default();
        let (url, version) = url.split_once('#').unwrap_or((url, "1"));
        let (url, options) = url.split_once('?').unwrap_or((url, ""));
        let (vault, path) = url.split_once('/').unwrap_or((url, ""));
        let (resource, member) = path.rsplit_once('/').unwrap_or((path, ""));
        if resource.is_empty() {
            return Err("reference url has no path".to_owned());
        }
        let decoded = |part: &'a str| percent_decode_str(part).decode_utf8_lossy();
        Ok(Self {
            vault,
            resource: decoded(resource),
            member: (!member.is_empty()).then(|| decoded(member)),
            prefix: form_urlencoded::parse(options.as_bytes())
                .find(|(name, _)| name == "prefix")
                .map(|(_, value)| value),
            version: version.parse().map_err(|_| format!("reference url has invalid version ({version})"))?,
        })
    }
}

/// Returns a string or number in a JSON object as text. `None` if `text` is no object with such a member.
fn json_member(text: &str, member: &str) -> Option<String> {
    let object: Value = serde_json::from_str(text).ok()?;
    match object.get(member)? {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::declare::RecordSchema;

    fn secrets() -> Secrets {
        let variables = [
            ("A_B", "plain"),
            ("P_A_B", "prefixed"),
            ("A_B_PREVIOUS", "old"),
            ("J", r#"{"k": "in json", "n": 3, "o": {}}"#),
        ];
        let environment = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        Secrets::new(environment, "").with_vaults([("mine", "p-")])
    }

    #[test]
    fn references_name_environment_variables() {
        let check = |reference: &str, expected: Result<&str, &str>| {
            let found = secrets().resolve(reference);
            assert_eq!(found.as_deref().map_err(String::as_str), expected, "{reference}");
        };
        check("{vault://env/a-b}", Ok("plain"));
        check("{vault://env/A_B}", Ok("plain"));
        check("{vault://mine/a-b}", Ok("prefixed"));
        check("{vault://env/a-b?ttl=5#2}", Ok("old"));
        check("{vault://mine/b?prefix=a-#1}", Ok("plain"));
        check("{vault://env/a%5Fb/}", Ok("plain"));
        check("{vault://env/a-b#new}", Err("reference url has invalid version (new)"));
        check("{vault://env/j/k}", Ok("in json"));
        check("{vault://env/j/n}", Ok("3"));
        check("{vault://env/j/o}", Err("J has no text 'o'"));
        check("{vault://env/gone}", Err("environment variable GONE is not set"));
        check("{vault://aws/x}", Err("vault not found (aws)"));
        check("{vault://env}", Err("reference url has no path"));
        check("{vault://}", Err("reference url has no path"));
    }

    #[test]
    fn only_referenceable_fields_are_resolved() {
        static SECRET: Field = Field::string("").referenceable();
        static NAME: Field = Field::string("");
        static INNER: RecordSchema =
            RecordSchema { fields: &[Field::string("password").referenceable()], shorthands: &[], rules: &[] };
        static RECORD: RecordSchema = RecordSchema {
            fields: &[
                Field::string("name"),
                Field::record("redis", &INNER),
                Field::array("keys", &SECRET),
                Field::map("headers", &NAME, &SECRET),
            ],
            shorthands: &[],
            rules: &[],
        };
        let resolve = |value: Value| {
            let Value::Object(mut doc) = value else { panic!("{value}") };
            secrets().resolve_fields(RECORD.fields, &mut doc).map(|()| Value::Object(doc))
        };
        let (reference, missing) = ("{vault://env/a-b}", "{vault://env/x}");
        let document = |text| json!({"name": reference, "redis": {"password": text}, "keys": ["k", text]});
        assert_eq!(resolve(document(reference)), Ok(document("plain")));
        assert_eq!(resolve(json!({"headers": {"h": reference}})), Ok(json!({"headers": {"h": "plain"}})));
        let reason = "cannot resolve '{vault://env/x}': environment variable X is not set";
        assert_eq!(resolve(document(missing)), Err(format!("redis.password: {reason}")));
        assert_eq!(resolve(json!({"headers": {"h": missing}})), Err(format!("headers.h: {reason}")));
    }

    #[test]
    fn secrets_are_not_shown() {
        let shown = format!("{:?}", secrets());
        assert!(shown.contains("mine") && !shown.contains("plain"), "{shown}");
    }
}
