//! The fields of the form that publishes a service, the writes that follow from them, and the fields that errors are about.

use serde_json::{Value, json};
use tidegate_entity::Kind;
use tidegate_entity::syntax::url::UrlParts;
use tidegate_entity::validate::rejection::Rejection;
use uuid::Uuid;

use crate::console::pages::config::form::entries::{FormEntries, text_of};
use crate::console::pages::config::form::model::{FormControl, FormField, ScalarType};
use crate::console::pages::config::form::problems::FormProblems;
use crate::console::pages::config::form::service_url;

const PERIODS: [&str; 6] = ["second", "minute", "hour", "day", "month", "year"];

/// The entries of the form, after the checks that the Admin API cannot make.
pub(super) struct Publication {
    pub name: String,
    pub url: String,
    pub path: String,
    pub strip_path: bool,
    pub host: Option<String>,
    pub consumer: String,
    pub limit: u64,
    pub period: String,
    tags: Value,
}

/// One `POST` of the batch.
pub(super) struct Creation {
    pub kind: Kind,
    body: Value,
    /// Members of the entity, each with the field of the form that it comes from.
    origins: &'static [(&'static str, &'static str)],
}

pub(super) fn form() -> FormField {
    let field = |name, control, is_required, description| FormField {
        description: Some(description),
        is_required,
        ..FormField::plain(name, control)
    };
    let text = || FormControl::Text { scalar: ScalarType::String, is_long: false };
    let number = FormControl::Text { scalar: ScalarType::Number, is_long: false };
    let periods = FormControl::Choice(ScalarType::String, PERIODS.map(str::to_owned).into());
    let consumer = "Username of the client that gets the first key; it is created if it is new. A key is valid on all \
        routes with `key-auth`, so the keys of other consumers are accepted here too.";
    let strip_path = "Removes `path` from each request. With the path `/orders`, a request for `/orders/7` then reaches \
        your app as `/7`. Otherwise your app receives `/orders/7`, as the client sent it.";
    let url = "Where the gateway sends the requests, such as `http://orders.internal:8080`. If the URL has a path, your \
        app receives it in front of the request's path.";
    let fields = vec![
        field("name", text(), true, "Name of the service and of its route, such as `orders`."),
        field("url", text(), true, url),
        field("path", text(), false, "The path at which clients reach the service; by default `/` and the name."),
        FormField { default: false.into(), ..field("strip_path", FormControl::Flag, false, strip_path) },
        field("host", text(), false, "The host name that clients must use; by default any."),
        field("consumer", text(), true, consumer),
        FormField {
            default: 100.into(),
            ..field("limit", number, true, "Requests that each consumer may send in a period, to all nodes together.")
        },
        FormField { default: "minute".into(), ..field("period", periods, true, "The period of the limit.") },
        field("tags", FormControl::Lines(ScalarType::String, Vec::new()), false, "Labels for all that is created."),
    ];
    FormField { is_required: true, ..FormField::plain("", FormControl::Record(fields)) }
}

impl Publication {
    pub(super) fn of(form: &FormField, entries: &FormEntries) -> Result<Self, FormProblems> {
        let text = |name: &str| entries.text(name).trim().to_owned();
        let name = text("name");
        let url = service_url::completed(&text("url"));
        let path = text("path");
        let publication = Self {
            path: if path.is_empty() { format!("/{name}") } else { path },
            strip_path: entries.has("strip_path"),
            host: Some(text("host")).filter(|host| !host.is_empty()),
            consumer: text("consumer"),
            limit: text("limit").parse().unwrap_or_default(),
            period: text("period"),
            tags: entries.value(form, "", &Value::Null)["tags"].take(),
            name,
            url,
        };
        let url = &publication.url;
        let path = &publication.path;
        let parts = UrlParts::split(url);
        let checks = [
            ("name", publication.name.is_empty(), "enter a name"),
            ("url", parts.host.is_none_or(str::is_empty), "enter a URL with a host"),
            ("url", !matches!(parts.scheme, Some("http" | "https")), "begin the URL with http:// or https://"),
            ("url", parts.has_user || url.contains(['?', '#']), "remove the user or the query: a service has neither"),
            ("path", !path.starts_with('/'), "begin the path with /"),
            (
                "path",
                !text("path").is_empty() && path.contains([' ', ',']),
                "enter one path; the route can get more later",
            ),
            ("consumer", publication.consumer.is_empty(), "enter a username"),
            ("limit", publication.limit == 0, "enter a whole number above 0"),
            ("period", !PERIODS.contains(&publication.period.as_str()), "choose a period"),
        ];
        let mut problems = FormProblems::default();
        for (field, _, way_out) in checks.into_iter().filter(|(_, is_wrong, _)| *is_wrong) {
            problems.add(field, way_out);
        }
        if problems.is_empty() { Ok(publication) } else { Err(problems) }
    }

    /// Whether a stored route matches by the same path and host, so that one of the two would get no requests.
    pub(super) fn repeats(&self, route: &Value) -> bool {
        let list = |field: &str| route[field].as_array().map_or(&[][..], Vec::as_slice);
        let has = |field: &str, text: &str| list(field).iter().any(|element| element == text);
        let has_host = self.host.as_deref().map_or(list("hosts").is_empty(), |host| has("hosts", host));
        has("paths", &self.path) && has_host
    }

    /// Returns the writes in their order. `consumer`: the id of the consumer, if it exists.
    pub(super) fn operations(&self, consumer: Option<Uuid>) -> Vec<Creation> {
        let service = json!({ "id": Uuid::new_v4() });
        let owner = json!({ "id": consumer.unwrap_or_else(Uuid::new_v4) });
        let create = |kind: Kind, mut body: Value, origins: &'static [(&'static str, &'static str)]| {
            body["tags"] = self.tags.clone();
            Creation { kind, body, origins }
        };
        let hosts = self.host.as_ref().map(|host| [host]);
        let limit = json!({ &self.period: self.limit, "limit_by": "consumer", "policy": "cluster" });
        let mut operations = vec![
            create(
                Kind::SERVICES,
                json!({ "id": service["id"], "name": self.name, "url": self.url }),
                &[("name", "name"), ("protocol", "url"), ("host", "url"), ("port", "url"), ("path", "url")],
            ),
            create(
                Kind::ROUTES,
                json!({
                    "name": self.name,
                    "service": service,
                    "paths": [self.path],
                    "strip_path": self.strip_path,
                    "hosts": hosts,
                }),
                &[("name", "name"), ("paths", "path"), ("hosts", "host")],
            ),
            create(Kind::PLUGINS, json!({ "name": "key-auth", "service": service }), &[]),
            create(
                Kind::PLUGINS,
                json!({ "name": "rate-limiting", "service": service, "config": limit }),
                &[("config", "limit")],
            ),
        ];
        if consumer.is_none() {
            let body = json!({ "id": owner["id"], "username": self.consumer });
            operations.push(create(Kind::CONSUMERS, body, &[("username", "consumer")]));
        }
        let key = json!({ "consumer": owner, "hash_key": true });
        operations.push(create(Kind::KEYAUTH_CREDENTIALS, key, &[("consumer", "consumer")]));
        operations
    }

    /// Returns a command that sends a request to the route. `listeners`: those of the proxy, as `GET /` shows them.
    pub(super) fn curl(&self, listeners: &Value, key: &str) -> String {
        let usable = || listeners.as_array().into_iter().flatten().filter(|it| it["proxy_protocol"] != true);
        let listener = usable().min_by_key(|listener| listener["ssl"] == true).unwrap_or(&Value::Null);
        let address = match listener["ip"].as_str().unwrap_or_default().trim_matches(['[', ']']) {
            "" | "0.0.0.0" | "::" => "localhost".to_owned(),
            ip if ip.contains(':') => format!("[{ip}]"),
            ip => ip.to_owned(),
        };
        let (options, scheme) = if listener["ssl"] == true { ("-ik", "https") } else { ("-i", "http") };
        let url = format!("{scheme}://{address}:{}{}", listener["port"].as_u64().unwrap_or(8000), self.path);
        let host = self.host.iter().map(|host| format!("Host: {}", host.replace('*', "example")));
        let headers = host.chain([format!("apikey: {key}")]);
        headers
            .fold(format!("curl {options} {}", quoted(&url)), |line, header| format!("{line} -H {}", quoted(&header)))
    }
}

/// Returns the body of `POST /batch`.
pub(super) fn batch(operations: &[Creation]) -> Value {
    let operation = |Creation { kind, body, .. }: &Creation| json!({ "method": "POST", "path": format!("/{}", kind.path.unwrap_or_default()), "body": body });
    operations.iter().map(operation).collect()
}

/// Assigns the error of a batch to the fields of the form.
pub(super) fn problems(operations: &[Creation], answer: &Value) -> FormProblems {
    let mut problems = FormProblems::default();
    let error = &answer["error"];
    let failed = answer["operation"].as_u64().and_then(|index| operations.get(usize::try_from(index).ok()?));
    let Some((failed, members)) = failed.zip(error["fields"].as_object()) else {
        problems.add("", &text_of(if error.is_null() { &answer["message"] } else { &error["message"] }));
        return problems;
    };
    for (member, errors) in members {
        let origin = failed.origins.iter().chain(&[("tags", "tags")]).find(|(name, _)| *name == member.as_str());
        let field = origin.map_or("", |(_, field)| *field);
        if error["code"] == Rejection::UNIQUE_CODE {
            problems.add(field, &format!("one of the {} has this {member} already", failed.kind.name));
        } else if field == "url" || field.is_empty() {
            problems.add_all(field, &format!("{member}: "), errors);
        } else {
            problems.add_all(field, "", errors);
        }
    }
    problems
}

/// Returns a text as one word of a shell.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn publication(changed: &[(&str, &str)]) -> Result<Publication, FormProblems> {
        let usual = [("name", "a"), ("url", "a.test"), ("consumer", "ann"), ("limit", "5"), ("period", "hour")];
        Publication::of(&form(), &FormEntries::of_pairs(changed.iter().copied().chain(usual)))
    }

    #[test]
    fn entries_that_the_admin_api_would_misread_are_refused() {
        for (field, text) in [
            ("url", "tcp://a.test"),
            ("url", "http://ann:secret@a.test"),
            ("url", "http://a.test/?b=c"),
            ("path", "~/a"),
            ("path", "/a, /b"),
            ("limit", "2.5"),
            ("period", "policy"),
        ] {
            let problems = publication(&[(field, text)]).err().unwrap();
            assert_eq!(problems.iter().map(|(name, _)| name).collect::<Vec<_>>(), [field], "{text}");
        }
    }

    #[test]
    fn the_command_uses_a_listener_that_curl_can_reach() {
        let check = |changed: &[(&str, &str)], listeners: Value, expected: &str| {
            assert_eq!(publication(changed).unwrap().curl(&listeners, "k"), format!("curl {expected} -H 'apikey: k'"));
        };
        let tls = json!({ "ip": "[::1]", "port": 8443, "ssl": true });
        check(&[], json!([tls, { "ip": "0.0.0.0", "port": 81 }]), "-i 'http://localhost:81/a'");
        check(&[], json!([{ "port": 81, "proxy_protocol": true }, tls]), "-ik 'https://[::1]:8443/a'");
        let odd = [("path", "/it's"), ("host", "*.a.test")];
        check(&odd, Value::Null, r"-i 'http://localhost:8000/it'\''s' -H 'Host: example.a.test'");
    }
}
