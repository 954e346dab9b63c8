//! The spellings under which providers accept the name of one model.

/// The starts of Bedrock's profiles that route a model across regions.
const REGIONS: [&str; 8] = ["us.", "us-gov.", "eu.", "apac.", "au.", "ca.", "jp.", "global."];

/// The name of a model in lower case, without the path, the ARN or the region before it, and without `latest`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ModelName(String);

impl ModelName {
    pub(crate) fn new(spelling: &str) -> Self {
        let lower = spelling.trim().trim_matches('/').to_ascii_lowercase();
        let name = match lower.rsplit_once('/') {
            Some((start, name)) if start.starts_with("arn:") || start.rsplit('/').next() == Some("models") => name,
            _ => lower.trim_start_matches("models/"),
        };
        let name = REGIONS.iter().find_map(|region| name.strip_prefix(region)).unwrap_or(name);
        let is_separator = |mark: char| matches!(mark, '-' | ':' | '@');
        Self(name.strip_suffix("latest").and_then(|it| it.strip_suffix(is_separator)).unwrap_or(name).to_owned())
    }

    /// Whether both names can reach one model. A name without a version is the provider's alias for any version.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let is_alias = |alias: &str, name: &str| name.strip_prefix(alias).is_some_and(is_version);
        self == other || is_alias(&self.0, &other.0) || is_alias(&other.0, &self.0)
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.0.into_bytes()
    }
}

/// Whether the end of a name is a tag, such as `:8b` or `@001`, or a date or serial number, such as `-2024-08-06`.
fn is_version(end: &str) -> bool {
    let is_number = |number: &str| {
        number.bytes().take_while(u8::is_ascii_digit).count() >= 3
            && number.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-')
    };
    end.starts_with([':', '@']) || end.strip_prefix('-').is_some_and(is_number)
}

/// Returns the model that a path of a provider names: that of Gemini, Bedrock, Azure or Hugging Face.
pub(crate) fn in_path(path: &str) -> Option<&str> {
    let after = |marker: &str| path.split_once(marker).map(|(_, rest)| rest);
    let name = match (after("/models/"), after("/model/")) {
        (Some(rest), _) => rest.split_once("/v1/").or(rest.rsplit_once(':')).map_or(rest, |(name, _)| name),
        (None, Some(rest)) => rest.rsplit_once('/')?.0,
        (None, None) => after("/deployments/")?.split('/').next()?,
    };
    Some(name).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_model_overlap_and_those_of_others_do_not() {
        let claude = "anthropic.claude-v2:1";
        for (a, b, expected) in [
            ("gemini-2.5-pro", "models/models/Gemini-2.5-Pro", true),
            ("gemini-2.5-pro", "projects/p/locations/l/publishers/google/models/gemini-2.5-pro-002", true),
            ("gpt-4o", "gpt-4o-2024-08-06", true),
            ("claude-sonnet-4-5-20250929", "claude-sonnet-4-5", true),
            ("mistral-large-latest", "mistral-large-2411", true),
            ("llama3:latest", "llama3", true),
            ("org/name", "org/name:together", true),
            (claude, "eu.anthropic.claude-v2:1", true),
            (claude, "arn:aws:bedrock:eu-west-1:1:inference-profile/eu.anthropic.claude-v2:1", true),
            ("gpt-4o", "gpt-4o-mini", false),
            ("claude-sonnet-4", "claude-sonnet-4-5-20250929", false),
            ("gpt-4o-2024-05-13", "gpt-4o-2024-08-06", false),
            ("llama3:8b", "llama3:70b", false),
            ("org/name", "other/name", false),
        ] {
            assert_eq!(ModelName::new(a).overlaps(&ModelName::new(b)), expected, "{a} {b}");
        }
    }
}
