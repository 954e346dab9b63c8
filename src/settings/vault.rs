//! Resolves references to secrets in settings: `{vault://env/NAME}` as the value of a setting stands for the
//! environment variable `NAME`.
//!
//! Only Kong's bundled vault `env` is available, because the entities are not loaded yet.

use tidegate_entity::secrets::Secrets;

/// Whether `text` is a reference to a secret.
pub fn is_reference(text: &str) -> bool {
    text.starts_with("{vault://") && text.ends_with('}')
}

/// Returns the value of a reference. The error has Kong's wording and names the setting `name`.
pub fn resolve(reference: &str, name: &str, secrets: &Secrets) -> Result<String, String> {
    secrets
        .resolve(reference)
        .map_err(|why| format!("failed to dereference '{reference}': {why} for config option '{name}'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_names_the_reference_and_the_property() {
        let secrets = Secrets::new([("A".to_owned(), "value".to_owned())].into(), "");
        let check = |reference: &str, expected: Result<&str, &str>| {
            let found = resolve(reference, "pg_password", &secrets);
            assert_eq!(found.as_deref().map_err(String::as_str), expected);
        };
        check("{vault://env/a}", Ok("value"));
        check(
            "{vault://env/gone}",
            Err("failed to dereference '{vault://env/gone}': environment variable GONE is not set for config option \
                 'pg_password'"),
        );
    }
}
