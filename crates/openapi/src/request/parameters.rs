//! Finds the value of each parameter in a request, according to its `style` and `explode`.

use http::header::COOKIE;
use jsonschema::JsonType;

use crate::request::input::RequestInput;
use crate::request::rules::{ParameterPlace, ParameterRule, ParameterStyle, RequestRules};
use crate::request::sent::{SentValue, Unreadable, base_name, form_pairs, percent_decoded};
use crate::schema::ValueShape;
use crate::schema::work::charge;

/// The names and values in the query, each with the parameter to which it belongs.
pub(super) struct QueryPairs(Vec<(Option<usize>, String, String)>);

impl QueryPairs {
    pub(super) fn new(input: &RequestInput, rules: &RequestRules) -> Result<Self, Unreadable> {
        let parameters = &rules.operations[input.operation].parameters;
        let in_query = || parameters.iter().enumerate().filter(|(_, rule)| rule.place == ParameterPlace::Query);
        let spread = |is_meant: &dyn Fn(ValueShape<'_>) -> bool| {
            let mut objects = in_query().filter_map(|(at, rule)| Some((at, spread_shape(rule, rules)?)));
            objects.find_map(|(at, shape)| is_meant(shape).then_some(at))
        };
        let owner = |name: &str| {
            charge(parameters.len());
            // A parameter's own name may have brackets too, as in `filter[age]`.
            let named = in_query().filter(|(_, rule)| brackets_after(&rule.name, name).is_some());
            let named = named.max_by_key(|(_, rule)| rule.name.len()).map(|(at, _)| at);
            named
                .or_else(|| spread(&|shape| shape.declares(name) || shape.declares(base_name(name))))
                .or_else(|| spread(&|shape| shape.is_map() && !rules.is_credential(name)))
        };
        let pairs = form_pairs(&input.query)?.into_iter();
        Ok(Self(pairs.map(|(name, text)| (owner(&name), name, text)).collect()))
    }

    /// Whether a name belongs neither to a parameter nor to a credential.
    pub(super) fn has_other(&self, rules: &RequestRules) -> bool {
        self.0.iter().any(|(owner, name, _)| owner.is_none() && !rules.is_credential(name))
    }
}

/// Returns the values of the parameter at a position: none if it is absent, and several only for a repeated cookie.
pub(super) fn values(
    (position, rule): (usize, &ParameterRule),
    shape: &ValueShape<'_>,
    input: &RequestInput,
    query: &QueryPairs,
) -> Result<Vec<SentValue>, Unreadable> {
    let is_list = shape.expects(JsonType::Array);
    let mut value = SentValue::default();
    match &rule.place {
        ParameterPlace::Path => {
            for (_, text) in input.path_values.iter().filter(|(name, _)| *name == rule.name) {
                add_from_path(&mut value, rule, shape, &percent_decoded(text.as_bytes()))?;
            }
        }
        ParameterPlace::Query => {
            for (_, name, text) in query.0.iter().filter(|(owner, ..)| *owner == Some(position)) {
                match brackets_after(&rule.name, name).filter(|_| !shape.declares(name)) {
                    Some(brackets) => value.add(brackets, text.clone())?,
                    None => value.add_field(shape, name, text.clone())?,
                }
            }
        }
        ParameterPlace::Querystring if rule.style == ParameterStyle::Json => {
            if !input.query.is_empty() {
                value.add("", percent_decoded(&input.query))?;
            }
        }
        ParameterPlace::Querystring => {
            form_pairs(&input.query)?.into_iter().try_for_each(|(name, text)| value.add_field(shape, &name, text))?;
        }
        ParameterPlace::Header(own) => {
            for (_, line) in input.headers.iter().filter(|(name, _)| name == own) {
                // HTTP allows blanks around the commas of a list.
                let items = || Vec::from_iter(line.split(',').map(str::trim)).join(",");
                value.add("", if is_list && rule.style != ParameterStyle::Json { items() } else { line.clone() })?;
            }
        }
        ParameterPlace::Cookie => add_cookies(&mut value, rule, shape, input)?,
    }

    let mut values = match value {
        absent if absent.is_absent() => Vec::new(),
        // A browser sends a name twice if two cookies differ in their path or domain. The service may take either.
        SentValue::Texts(texts) if rule.place == ParameterPlace::Cookie && !is_list => {
            texts.into_iter().map(|text| SentValue::Texts(vec![text])).collect()
        }
        value => vec![value],
    };
    if let Some(delimiter) = rule.delimiter() {
        values.iter_mut().try_for_each(|value| value.split(shape, delimiter, rule.explodes))?;
    }
    Ok(values)
}

fn add_from_path(
    value: &mut SentValue,
    rule: &ParameterRule,
    shape: &ValueShape<'_>,
    text: &str,
) -> Result<(), Unreadable> {
    match rule.style {
        ParameterStyle::Label => value.add("", text.strip_prefix('.').ok_or("must begin with a dot")?.to_owned()),
        ParameterStyle::Matrix => {
            for pair in text.strip_prefix(';').ok_or("must begin with a semicolon")?.split(';') {
                let (name, text) = pair.split_once('=').unwrap_or((pair, ""));
                if rule.explodes && shape.expects(JsonType::Object) {
                    value.member(name)?.add("", text.to_owned())?;
                } else if name == rule.name {
                    value.add("", text.to_owned())?;
                } else {
                    return Err("must have its name after each semicolon");
                }
            }
            Ok(())
        }
        _ => value.add("", text.to_owned()),
    }
}

fn add_cookies(
    value: &mut SentValue,
    rule: &ParameterRule,
    shape: &ValueShape<'_>,
    input: &RequestInput,
) -> Result<(), Unreadable> {
    let lines = input.headers.iter().filter(|(name, _)| name == COOKIE);
    for (name, text) in lines.flat_map(|(_, line)| line.split(';')).filter_map(|cookie| cookie.split_once('=')) {
        charge(1);
        let (name, text) = (name.trim(), text.trim());
        let text = text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text);
        let text =
            || if rule.style == ParameterStyle::Cookie { text.to_owned() } else { percent_decoded(text.as_bytes()) };
        if name == rule.name {
            value.add("", text())?;
        } else if rule.explodes && shape.declares(name) {
            value.member(name)?.add("", text())?;
        }
    }
    Ok(())
}

/// Returns the shape of an object whose members appear in the query under their own names.
fn spread_shape<'r>(rule: &ParameterRule, rules: &'r RequestRules) -> Option<ValueShape<'r>> {
    let entry = rule.schema.filter(|_| rule.style == ParameterStyle::Form && rule.explodes)?;
    Some(rules.schemas.shape(entry)).filter(|shape| shape.expects(JsonType::Object))
}

/// Returns the brackets in `sent` after `name`, which may be none; `None` if it is another name.
fn brackets_after<'s>(name: &str, sent: &'s str) -> Option<&'s str> {
    sent.strip_prefix(name).filter(|rest| rest.is_empty() || rest.starts_with('['))
}
