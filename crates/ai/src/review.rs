//! Warns of a path in `upstream_url` that `route_type: preserve` does not use.

use http::Uri;
use serde_json::Value;
use tidegate_entity::Doc;
use tidegate_entity::kind::plugin_declaration::ConfigReview;

/// Reviews the configs of `ai-proxy` and `ai-proxy-advanced`.
#[derive(Debug)]
pub struct ModelReview;

impl ConfigReview for ModelReview {
    fn warnings(&self, plugin: &str, config: &Doc) -> Vec<String> {
        let targets = match (plugin, config.get("targets")) {
            ("ai-proxy", _) => vec![config],
            ("ai-proxy-advanced", Some(Value::Array(targets))) => targets.iter().filter_map(Value::as_object).collect(),
            _ => Vec::new(),
        };
        let warning = |path| {
            format!(
                "{plugin} does not use the path {path} of upstream_url: with route_type preserve, the provider gets the \
                 client's path; to send this one, put it into upstream_path"
            )
        };
        targets.into_iter().filter_map(unused_path).map(warning).collect()
    }
}

fn unused_path(target: &Doc) -> Option<String> {
    let options = &target.get("model")?["options"];
    if target.get("route_type")? != "preserve" || !options["upstream_path"].is_null() {
        return None;
    }

    let url: Uri = options["upstream_url"].as_str()?.parse().ok()?;
    // SDKs send `/v1` themselves, so nothing is lost if that path is ignored.
    let is_base = matches!(url.path().trim_end_matches('/'), "" | "/v1");
    (!is_base).then(|| url.path().to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_path_that_preserve_ignores_gets_a_warning() {
        let target = |route_type: &str, url: &str, path: Option<&str>| {
            let options = json!({"upstream_url": url, "upstream_path": path});
            json!({"route_type": route_type, "model": {"options": options}})
        };
        let review = |plugin: &str, config: &Value| ModelReview.warnings(plugin, config.as_object().unwrap());
        let ignored = target("preserve", "http://models.test/base/x", None);
        let harmless = [
            target("preserve", "http://models.test", None),
            target("preserve", "http://models.test/v1/", None),
            target("preserve", "http://models.test/base/x", Some("/base/x")),
            target("llm/v1/chat", "http://models.test/base/x", None),
        ];

        assert!(review("ai-proxy", &ignored)[0].starts_with("ai-proxy does not use the path /base/x of upstream_url"));
        assert_eq!(review("ai-proxy-advanced", &json!({"targets": [harmless[0], ignored]})).len(), 1);
        assert_eq!(review("ai-proxy-advanced", &json!({"targets": harmless})), [""; 0]);
    }
}
