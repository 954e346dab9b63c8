//! Every plugin with arbitrary configs and requests: a config that the declaration accepts is built or refused with a
//! reason, and each phase ends without a panic.

use proptest::prelude::*;
use serde_json::{Map, Value, json};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{BuildContext, Scope};
use tidegate_entity::declare::{Check, Field, FieldType, RecordSchema};

use super::prepare;
use crate::bundled::{PLUGINS, definition};
use crate::testing::ExchangeFixture;

/// Texts that configs have in place of the values which a field expects.
const TEXTS: [&str; 20] = [
    "",
    "a",
    "x-a",
    "x-a:1",
    "x-a:$(headers.b)",
    "https://a.test",
    "http://a.test:80/x?y",
    "10.0.0.0/8",
    "::1",
    "*",
    "/",
    "(a|b)+",
    "(",
    "1",
    "\u{e4}\u{0}",
    "return 1",
    "kong.response.exit(200)",
    "GET",
    "a@b.test",
    "5b7c1f0e-3a52-4d6b-9c1e-0f2a8d4e6b71",
];
const NUMBERS: [f64; 8] = [0.0, 1.0, -1.0, 0.5, 200.0, 8_080.0, 1e9, 1e18];

/// Derives the values of a config from random numbers.
struct Choices(std::vec::IntoIter<usize>);

impl Choices {
    fn next(&mut self, count: usize) -> usize {
        self.0.next().unwrap_or_default() % count.max(1)
    }

    /// Returns the members of a record. Most fields are absent.
    fn record(&mut self, schema: &RecordSchema, levels: usize) -> Map<String, Value> {
        let mut members = Map::new();
        // With a third of the fields of a large record, one of them would always be invalid.
        let count = schema.fields.len();
        let few: Option<Vec<usize>> = (count > 40).then(|| (0..5).map(|_| self.next(count)).collect());
        for (position, field) in schema.fields.iter().enumerate() {
            let is_chosen = few.as_ref().map_or_else(|| self.next(3) == 0, |few| few.contains(&position));
            if is_chosen || (field.required && field.default.is_none()) {
                members.insert(field.name.to_owned(), self.value(field, levels));
            }
        }
        members
    }

    fn value(&mut self, field: &Field, levels: usize) -> Value {
        if levels == 0 || self.next(20) == 0 {
            return [Value::Null, json!("x"), json!(1), json!({})][self.next(4)].clone();
        }
        let options = field.checks.iter().find_map(|check| match check {
            Check::OneOf(options) => Some(*options),
            _ => None,
        });
        let items = |choices: &mut Self, element: &Field| {
            (0..choices.next(3)).map(|_| choices.value(element, levels - 1)).collect()
        };
        match field.field_type {
            FieldType::String => match options {
                Some(options) => options[self.next(options.len())].into(),
                None => TEXTS[self.next(TEXTS.len())].into(),
            },
            FieldType::Integer => (NUMBERS[self.next(NUMBERS.len())] as i64).into(),
            FieldType::Number => NUMBERS[self.next(NUMBERS.len())].into(),
            FieldType::Boolean => (self.next(2) == 0).into(),
            FieldType::Array(element) | FieldType::Set(element) => Value::Array(items(self, element)),
            FieldType::Map { keys, values } => {
                let pair = |choices: &mut Self| {
                    let key = choices.value(keys, levels - 1);
                    (key.as_str().unwrap_or("k").to_owned(), choices.value(values, levels - 1))
                };
                (0..self.next(3)).map(|_| pair(self)).collect::<Map<_, _>>().into()
            }
            FieldType::Record(schema) => self.record(schema, levels - 1).into(),
            FieldType::Foreign { .. } => json!({"id": uuid::Uuid::nil()}),
        }
    }
}

/// Runs all phases of the plugin `name` with this config, unless the declaration or the plugin refuses it. Returns
/// whether it ran.
fn run(name: &str, config: Value, fixture: &mut ExchangeFixture) -> bool {
    let Ok(doc) = prepare(&json!({"name": name, "config": config})) else { return false };
    let Some(build) = definition(name).unwrap().build else { return false };
    let config = doc["config"].as_object().unwrap();
    let (id, scope, tools) = (uuid::Uuid::nil(), Scope::default(), &Tools::none());
    let Ok(plugin) = build(BuildContext { id, config, scope, tools, previous_state: None }) else { return false };
    let mut exchange = fixture.exchange();
    // Futures of plugins that wait are dropped: they need other servers.
    drop((plugin.rewrite(&mut exchange), plugin.access(&mut exchange)));
    let mut head = ResponseHead::default();
    plugin.header_filter(&mut exchange, &mut head);
    if let Some(mut filter) = plugin.body_filter(&mut exchange, &head) {
        let mut out = Vec::new();
        filter.filter(b"{\"a\":", false, &mut out);
        filter.filter(b"1}", true, &mut out);
    }
    true
}

proptest! {
    #[test]
    fn any_config_and_any_request_have_a_result(
        choices in prop::collection::vec(any::<usize>(), 60),
        target in "/[a-z%]{0,6}(\\?[a-z=&%+]{0,12})?",
        value in "[ -~]{0,24}|(Basic|Bearer|hmac) [A-Za-z0-9=.]{0,24}",
        body in "[\\{\\}\\[\\]\":,a-c0-9=&]{0,24}",
        content_type in "application/json|application/x-www-form-urlencoded|multipart/form-data; boundary=a|",
    ) {
        for definition in PLUGINS {
            let name = definition.declaration.name;
            let config = Choices(choices.clone().into_iter()).record(&definition.declaration.config, 5);
            let mut fixture = ExchangeFixture::get(&target)
                .with_header("authorization", &value)
                .with_header("cookie", &value)
                .with_header("x-a", &value)
                .with_body(&content_type, &body);
            run(name, config.into(), &mut fixture);
        }
    }
}

/// The property test above is useful only if it generates configs that run.
#[test]
fn generated_configs_run_for_most_plugins() {
    let mut random = 1_usize;
    let mut next = || {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        random >> 33
    };
    let runs = |name: &str, config: &RecordSchema, next: &mut dyn FnMut() -> usize| {
        (0..3_000).any(|_| {
            let choices: Vec<_> = (0..60).map(|_| next()).collect();
            let config = Choices(choices.into_iter()).record(config, 5);
            run(name, config.into(), &mut ExchangeFixture::get("/"))
        })
    };
    let running = PLUGINS.iter().filter(|definition| definition.build.is_some());
    let never: Vec<_> = running
        .map(|definition| definition.declaration)
        .filter(|declaration| !runs(declaration.name, &declaration.config, &mut next))
        .map(|declaration| declaration.name)
        .collect();
    assert!(never.is_empty(), "{never:?}");
}
