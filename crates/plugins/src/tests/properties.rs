//! Every plugin with arbitrary configs and requests: a config that the declaration accepts is built or refused with a
//! reason, each phase ends whatever other servers reply, and no filter depends on how reads divide a body.

use std::time::Duration;

use http::Method;
use http::header::CONTENT_TYPE;
use serde_json::{Map, Value, json};
use tidegate_base::random::Random;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::outbound::OutboundError;
use tidegate_core::plugin::{BuildContext, Exchange, Plugin, Scope, Step};
use tidegate_core::testing::search::Seeds;
use tidegate_core::testing::{any_bytes, any_json, damaged, pieces, text_of};
use tidegate_entity::declare::{Check, Field, FieldType, RecordSchema};

use super::prepare;
use crate::bundled::{PLUGINS, definition};
use crate::testing::ExchangeFixture;
use crate::testing::tools::{FakeTools, ToolScript, reply};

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
struct Choices(Random);

impl Choices {
    fn next(&mut self, count: usize) -> usize {
        self.0.below(count)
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

/// Gives a config keys of its own, so that no plugin looks for those of the machine.
fn add_cloud_keys(config: &mut Value) {
    match config {
        Value::Array(items) => items.iter_mut().for_each(add_cloud_keys),
        Value::Object(members) => members.values_mut().for_each(add_cloud_keys),
        _ => {}
    }
    match config["model"]["provider"].as_str() {
        Some("bedrock") => config["auth"] = json!({"aws_access_key_id": "id", "aws_secret_access_key": "secret"}),
        Some(_) => config["auth"] = json!({"header_name": "x-key", "header_value": "secret"}),
        None => {}
    }
}

/// Returns a random config of the plugin `name` with its defaults, unless the declaration refuses it.
pub(super) fn random_config(name: &str, seed: u64) -> Option<Value> {
    let mut config = Value::from(Choices(Random(seed)).record(&definition(name)?.declaration.config, 5));
    add_cloud_keys(&mut config);
    if name == "aws-lambda" {
        config["aws_key"] = "id".into();
        config["aws_secret"] = "secret".into();
    }
    if name == "oas-validation" {
        config["api_spec"] =
            "{openapi: 3.1.0, paths: {/path: {get: {requestBody: {content: {'*/*': {schema: {}}}}}}}}".into();
    }
    if name == "request-validator" {
        config["body_schema"] = r#"[{"a": {"type": "string"}}]"#.into();
    }
    prepare(&json!({"name": name, "config": config})).ok()?.remove("config")
}

/// Builds the plugin `name` with a random config, unless the declaration or the plugin refuses that.
pub(super) fn build(name: &str, seed: u64, tools: &Tools) -> Option<Box<dyn Plugin>> {
    let config = random_config(name, seed)?;
    let config = config.as_object().unwrap();
    definition(name)?.build?(BuildContext {
        id: uuid::Uuid::nil(),
        config,
        scope: Scope::default(),
        tools,
        previous_state: None,
    })
    .ok()
}

/// Returns a `Content-Type` and a body of up to 70 kB, which may be damaged.
fn body(random: &mut Random) -> (&'static str, Vec<u8>) {
    let text = "a b,c".repeat(random.pick(&[0, 1, 1, 20, 20, 300, 2_000, 14_000]));
    let (content_type, body) = match random.below(6) {
        0 => {
            ("application/x-www-form-urlencoded", text_of(random, &["a", "x-a", "=", "&", "%", "+", "[]"], 200) + &text)
        }
        1 => {
            let part =
                |name, value| format!("--a\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
            ("multipart/form-data; boundary=a", part("a", "1") + &part("x-a", &text) + "--a--\r\n")
        }
        2 => (random.pick(&["application/json", ""]), r#"{"a":["#.repeat(1_000) + &"]}".repeat(1_000)),
        _ => {
            let document = json!({"a": any_json(random, 4), "messages": [{"role": "user", "content": text}]});
            ("application/json", document.to_string())
        }
    };
    (content_type, if random.chance(0.3) { damaged(random, body.as_bytes()) } else { body.into() })
}

fn request(random: &mut Random) -> ExchangeFixture {
    let path = text_of(random, &["a", "/", "%", "%2e"], 4);
    let query = text_of(random, &["a", "apikey", "jwt", "=", "&", "%", "+"], 8);
    let token = match random.below(2) {
        0 => "YTpi".to_owned(),
        _ => (0..random.below(40)).map(|_| char::from(random.between(32, 126) as u8)).collect(),
    };
    let value = random.pick(&["", "Basic ", "Bearer ", "hmac ", "ldap ", "session="]).to_owned() + &token;
    let (content_type, body) = body(random);
    let mut fixture = ExchangeFixture::get(&format!("/{path}?{query}"))
        .with_header("authorization", &value)
        .with_header("cookie", &value)
        .with_header("x-a", &value)
        .with_header("content-type", content_type);
    fixture.request.method = if random.chance(0.7) { Method::POST } else { Method::GET };
    fixture.body = Some(body.into());
    fixture.details.response_source = Some(ResponseSource::Service);
    fixture
}

/// Returns tools whose calls get random replies from memory.
fn tools(random: &mut Random) -> Tools {
    let mut script = ToolScript::default();
    for _ in 0..3 {
        let response = reply(random.pick(&[200, 200, 302, 401, 503]), &any_json(random, 2).to_string());
        script.http.push_back(if random.chance(0.8) { Ok(response) } else { Err(OutboundError::Busy) });
        script.replies.push_back(Ok(any_bytes(random, 40).into()));
    }
    let fake = FakeTools::new(script);
    Tools { outbound: fake.clone(), functions: fake, ..Tools::none() }
}

/// Runs a phase to its end. Returns how often it has waited.
async fn finish(name: &str, mut step: Step, exchange: &mut Exchange<'_>) -> usize {
    for waits in 0..100 {
        let Step::Wait(future) = step else { return waits };
        // The clock is paused, and jumps to this limit when nothing else can happen.
        let resume = tokio::time::timeout(Duration::from_secs(365 * 86_400), future).await;
        step = resume.unwrap_or_else(|_| panic!("{name} waits for ever"))(exchange);
    }
    panic!("{name} waits again and again");
}

/// What a plugin has made of an exchange.
struct Outcome {
    waits: usize,
    /// The output of its filter, unless it has none or has failed.
    filtered: Option<Vec<u8>>,
}

/// Runs the phases of a plugin for a random exchange.
async fn run(name: &str, config_seed: u64, mut random: Random, is_divided: bool) -> Outcome {
    let plugin = build(name, config_seed, &tools(&mut random)).unwrap();
    let mut fixture = request(&mut random);
    let exchange = &mut fixture.exchange();
    let mut waits = finish(name, plugin.rewrite(exchange), exchange).await;
    waits += finish(name, plugin.access(exchange), exchange).await;

    let (content_type, body) = body(&mut random);
    let mut head = ResponseHead::default();
    head.headers.insert(CONTENT_TYPE, content_type.try_into().unwrap());
    plugin.header_filter(exchange, &mut head);
    let filtered = plugin.body_filter(exchange, &head).and_then(|mut filter| {
        let mut out = Vec::new();
        for piece in if is_divided { pieces(&mut random, &body) } else { vec![&body[..]] } {
            filter.filter(piece, false, &mut out);
        }
        filter.filter(&[], true, &mut out);
        filter.failure().is_none().then_some(out)
    });
    Outcome { waits, filtered }
}

#[tokio::test(start_paused = true)]
async fn random_configs_and_requests_have_a_result() {
    let no_tools = Tools::none();
    let is_valid = |name, seed| build(name, seed, &no_tools).is_some();
    let mut plugins = Vec::new();
    for definition in PLUGINS.iter().filter(|definition| definition.build.is_some()) {
        let name = definition.declaration.name;
        // Few configs of some plugins are valid. This one stands in for the others, so that each request is served.
        let usual = (0..10_000).find(|seed| is_valid(name, *seed));
        plugins.push((name, usual.unwrap_or_else(|| panic!("no config of {name} is valid"))));
    }

    let mut seeds = Seeds::search(0..40);
    let mut waits = 0;
    for seed in &mut seeds {
        for &(name, usual) in &plugins {
            let mut random = Random(seed);
            let candidates = [(); 6].map(|()| random.next_u64());
            let config_seed = candidates.into_iter().find(|seed| is_valid(name, *seed)).unwrap_or(usual);
            let whole = run(name, config_seed, random.clone(), false).await;
            waits += whole.waits;
            if whole.filtered.is_some() {
                assert!(run(name, config_seed, random, true).await.filtered == whole.filtered, "{name}");
            }
        }
    }
    assert!(waits > 0 || !seeds.is_representative(), "no plugin has waited");
}
