//! `tidegate config from-openapi`: prints a declarative configuration for an OpenAPI document.

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;

use std::fs::File;
use std::io::{self, Read, Write};

use tidegate_openapi::import::{DOCUMENT_BYTES_MAX, ImportOptions, translate};

use crate::cli::arguments::openapi::OpenapiArguments;
use crate::cli::config::output::write_new;
use crate::cli::terminal::{print_error, without_controls};
use crate::node::stores::read_declarative;
use crate::settings::Settings;

pub(super) fn run(arguments: &OpenapiArguments, settings: &Settings) -> Result<(), String> {
    let file = &arguments.file;
    let options = options(arguments).map_err(|error| without_controls(&error))?;
    settings.load_plugins().map_err(|problems| problems.join("\n"))?;
    let plugins = settings.node.declarations();

    let translated = translate(&read(file)?, &options, &plugins);
    let translated = translated.map_err(|error| without_controls(&format!("cannot translate {file}: {error}")))?;
    let checked = read_declarative(translated.yaml.as_bytes(), &plugins);
    checked.map_err(|report| format!("the configuration for {file} would be invalid:\n{report}"))?;

    write_new("-", |out| out.write_all(translated.yaml.as_bytes()).map_err(|error| error.to_string()))?;
    print_error(&translated.report);
    Ok(())
}

fn options(arguments: &OpenapiArguments) -> Result<ImportOptions, String> {
    let mut options = ImportOptions::default();
    arguments.url.iter().try_for_each(|url| options.set_url(url))?;
    arguments.name.iter().try_for_each(|name| options.set_name(name))?;
    arguments.security.iter().try_for_each(|option| options.add_security(option))?;
    arguments.validate.iter().try_for_each(|config| options.set_validate(config))?;
    Ok(options)
}

/// Reads a file or stdin, up to one byte more than a document may have.
fn read(file: &str) -> Result<Vec<u8>, String> {
    if file.starts_with("http://") || file.starts_with("https://") {
        return Err("this command fetches nothing: download the document, and name its file or - for stdin".to_owned());
    }
    let unreadable = |error: io::Error| format!("cannot read {file}: {error}");
    let source: Box<dyn Read> = match file {
        "-" => Box::new(io::stdin()),
        _ => Box::new(File::open(file).map_err(unreadable)?),
    };
    let mut text = Vec::new();
    source.take(DOCUMENT_BYTES_MAX as u64 + 1).read_to_end(&mut text).map_err(unreadable)?;
    Ok(text)
}
