//! The options of `tidegate config from-openapi`.

use std::collections::BTreeMap;

use tidegate_entity::Doc;

use crate::document::servers::UrlOption;
use crate::import::names::slug;

#[derive(Default)]
pub struct ImportOptions {
    pub(super) url: Option<UrlOption>,
    pub(super) name: Option<String>,
    /// By the name of a security scheme.
    pub(super) checkers: BTreeMap<String, SchemeChecker>,
    /// Fields for the config of `oas-validation`. `None`: the plugin is not added.
    pub(super) validation: Option<Doc>,
}

/// What checks the credentials of a security scheme.
#[derive(Clone)]
pub(super) enum SchemeChecker {
    App,
    Plugin(AddedPlugin),
}

/// A plugin that an option adds.
#[derive(Clone, PartialEq)]
pub(super) struct AddedPlugin {
    pub name: String,
    pub config: Doc,
}

/// Each method takes the value of the option with its name.
impl ImportOptions {
    pub fn set_url(&mut self, url: &str) -> Result<(), String> {
        self.url = Some(UrlOption::parse(url)?);
        Ok(())
    }

    pub fn set_name(&mut self, name: &str) -> Result<(), String> {
        if name.is_empty() || slug(name) != name {
            return Err(format!("invalid --name '{name}': use letters, digits, '_', '.' and single '-', as in 'shop'"));
        }
        self.name = Some(name.to_owned());
        Ok(())
    }

    pub fn add_security(&mut self, option: &str) -> Result<(), String> {
        let Some((scheme, checker)) = option.split_once('=').filter(|(_, checker)| !checker.is_empty()) else {
            return Err(format!("invalid --security '{option}': write SCHEME=PLUGIN or SCHEME=app, as in bearer=jwt"));
        };
        let checker = if checker == "app" {
            SchemeChecker::App
        } else {
            let (name, config) = checker.split_once(':').unwrap_or((checker, "{}"));
            let config = parse_config(config, &format!("--security {scheme}={name}:"))?;
            SchemeChecker::Plugin(AddedPlugin { name: name.to_owned(), config })
        };
        match self.checkers.insert(scheme.to_owned(), checker) {
            Some(_) => Err(format!("--security names the scheme '{scheme}' twice: remove one")),
            None => Ok(()),
        }
    }

    pub fn set_validate(&mut self, config: &str) -> Result<(), String> {
        self.validation = Some(parse_config(config, "--validate=")?);
        Ok(())
    }
}

impl AddedPlugin {
    pub(super) fn entity(&self) -> Doc {
        let config = (!self.config.is_empty()).then(|| ("config".to_owned(), self.config.clone().into()));
        [("name".to_owned(), self.name.as_str().into())].into_iter().chain(config).collect()
    }
}

/// The error does not repeat the text, which may have a secret.
fn parse_config(text: &str, option: &str) -> Result<Doc, String> {
    serde_json::from_str(text).map_err(|error| {
        let column = error.column();
        format!("the config after {option} is no JSON object (column {column}): write it as '{{\"field\": true}}'")
    })
}
