//! The `google.api.http` rules of a file: which HTTP request calls which method, and with which message.

use std::collections::HashMap;

use http::Method;
use prost_reflect::{DynamicMessage, FieldDescriptor, MethodDescriptor};
use tidegate_base::order::Order;
use tidegate_core::plugin::Exchange;

use crate::transform::transcoding::builtin_imports::HTTP_RULE_OPTION;
use crate::transform::transcoding::field_path::FieldPath;
use crate::transform::transcoding::input_rules::InputRules;
use crate::transform::transcoding::json_dialect::JsonDialect;
use crate::transform::transcoding::path_template::PathTemplate;
use crate::transform::transcoding::status::CallRefusal;

/// The bindings of all methods.
#[derive(Default)]
pub(crate) struct HttpRules {
    /// The more specific ones first, and otherwise in the order of the file.
    bindings: Vec<Binding>,
    /// The parts of the rules that have no effect. They are no errors, because Kong accepts them.
    pub(super) warnings: Vec<String>,
}

/// One HTTP method and path template of a gRPC method.
pub(crate) struct Binding {
    pub(crate) method: MethodDescriptor,
    /// The field of the response message that is the body of the response; `None` for the whole message.
    pub(crate) response_body: Option<FieldDescriptor>,
    /// `*` for all methods.
    http_method: String,
    template: PathTemplate,
    body: BodyRule,
}

/// The part of the request message that the body of the request contains.
enum BodyRule {
    Nothing,
    Message,
    Field(FieldPath),
}

/// A binding that matches a request.
pub(crate) struct MatchedBinding<'a> {
    pub(crate) binding: &'a Binding,
    /// The field and the value of each variable in the path.
    variables: Vec<(&'a str, String)>,
}

impl HttpRules {
    pub(super) fn new<'a>(methods: impl Iterator<Item = &'a MethodDescriptor>) -> Self {
        let mut rules = Self::default();
        for method in methods {
            let options = method.options();
            let option = options.extensions().find(|(extension, _)| extension.full_name() == HTTP_RULE_OPTION);
            if let Some(rule) = option.and_then(|(_, rule)| rule.as_message()) {
                rules.add(method, rule);
            }
        }
        rules.bindings.order_by(|one, other| one.rank().cmp(&other.rank()));
        rules.warn_of_hidden_bindings();
        if rules.bindings.is_empty() {
            rules
                .warnings
                .push("config.proto has no method with a google.api.http rule: requests get status 400".into());
        }
        rules
    }

    /// Returns the first binding that matches a request. `path` is normalised.
    pub(crate) fn find(&self, method: &Method, path: &[u8]) -> Result<MatchedBinding<'_>, CallRefusal> {
        let accepts = |binding: &&Binding| binding.http_method == method.as_str() || binding.http_method == "*";
        let mut candidates = self.bindings.iter().filter(accepts).peekable();
        let unknown = |what: &str, value: &str| {
            CallRefusal::unknown_call(format!("failed to transcode .proto file Unknown {what} {value:?}"))
        };
        if candidates.peek().is_none() {
            return Err(unknown("method", &method.as_str().to_ascii_lowercase()));
        }
        candidates
            .find_map(|binding| Some(MatchedBinding { binding, variables: binding.template.capture(path)? }))
            .ok_or_else(|| unknown("path", &String::from_utf8_lossy(path)))
    }

    /// Names each binding that matches the same requests as an earlier one of another method.
    fn warn_of_hidden_bindings(&mut self) {
        let mut first = HashMap::new();
        for binding in &self.bindings {
            let earlier = *first.entry((&binding.http_method, binding.template.shape())).or_insert(&binding.method);
            if *earlier != binding.method {
                let template = &binding.template.text;
                let own = binding.method.full_name();
                let other = earlier.full_name();
                self.warnings.push(format!(
                    "config.proto: the rule '{template}' of {own} has no effect, because one of {other} matches the \
                     same requests"
                ));
            }
        }
    }

    /// Adds the bindings of an `HttpRule` and of its `additional_bindings`.
    fn add(&mut self, method: &MethodDescriptor, rule: &DynamicMessage) {
        let plain = ["get", "put", "post", "delete", "patch"].map(|name| Some((name.to_owned(), text(rule, name)?)));
        let custom = rule.get_field_by_name("custom").and_then(|custom| {
            let custom = custom.as_message()?;
            text(custom, "kind").zip(text(custom, "path"))
        });
        for (http_method, template) in plain.into_iter().flatten().chain(custom) {
            let mut warn = |problem: String| {
                self.warnings.push(format!("config.proto: the rule '{template}' of {} {problem}", method.full_name()));
            };
            match PathTemplate::parse(&template) {
                Ok(parsed) => self.bindings.push(Binding::new(method, rule, &http_method, parsed, warn)),
                Err(reason) => warn(format!("has no effect, because {reason}")),
            }
        }
        let additional = rule.get_field_by_name("additional_bindings");
        for rule in additional.iter().filter_map(|rules| rules.as_list()).flatten().filter_map(|rule| rule.as_message())
        {
            self.add(method, rule);
        }
    }
}

/// Returns a string field of a message, unless it is empty.
fn text(message: &DynamicMessage, field: &str) -> Option<String> {
    message.get_field_by_name(field)?.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

impl Binding {
    fn new(
        method: &MethodDescriptor,
        rule: &DynamicMessage,
        http_method: &str,
        template: PathTemplate,
        mut warn: impl FnMut(String),
    ) -> Self {
        let mut unknown = |name: &str| warn(format!("names the unknown field '{name}', which is ignored"));
        template.fields().filter(|name| FieldPath::find(&method.input(), name).is_none()).for_each(&mut unknown);
        let body = match text(rule, "body").as_deref() {
            None => BodyRule::Nothing,
            Some("*") => BodyRule::Message,
            Some(name) => FieldPath::find(&method.input(), name).map(BodyRule::Field).unwrap_or_else(|| {
                unknown(name);
                BodyRule::Nothing
            }),
        };
        let response_body = text(rule, "response_body").filter(|name| name != "*").and_then(|name| {
            method.output().get_field_by_name(&name).or_else(|| {
                unknown(&name);
                None
            })
        });
        Self { method: method.clone(), response_body, http_method: http_method.to_ascii_uppercase(), template, body }
    }

    /// Returns a key that is smaller for a more specific binding.
    fn rank(&self) -> impl Ord {
        (self.template.rank(), self.http_method == "*")
    }
}

impl MatchedBinding<'_> {
    /// Returns the request message. The path is applied last: routes and plugins decide by it, so the body or the
    /// query must not name another resource.
    pub(crate) fn message(&self, exchange: &Exchange<'_>, body: &[u8]) -> Result<DynamicMessage, CallRefusal> {
        let rule = &self.binding.body;
        let input = self.binding.method.input();
        let (body, field) = match rule {
            BodyRule::Nothing => (&[][..], None),
            BodyRule::Message => (body, None),
            BodyRule::Field(path) => (body, Some(path)),
        };
        let rules = InputRules::new(exchange, input.clone(), field, JsonDialect::of(exchange));
        let mut message = rules.read_body(body)?;
        let is_in_body = |path: &FieldPath| match rule {
            BodyRule::Nothing => false,
            BodyRule::Message => true,
            BodyRule::Field(body) => path.starts_with(body),
        };
        for (name, value) in form_urlencoded::parse(exchange.query()) {
            if let Some((field, suffix)) = FieldPath::split(&input, &name).filter(|(field, _)| !is_in_body(field)) {
                rules.set_parameter(&mut message, &field.with_suffix(&name, suffix)?, (&name, &value))?;
            }
        }
        for (name, value) in &self.variables {
            if let Some(path) = FieldPath::find(&input, name) {
                rules.set_variable(&mut message, &path, value)?;
            }
        }
        Ok(message)
    }
}
