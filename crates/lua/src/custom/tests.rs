//! Tests of loading, of schemas, and of the config that a handler gets.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tidegate_core::plugin::{BuildContext, Plugin, Scope};
use tidegate_entity::Kind;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::write::{Intent, prepare_standalone, present};
use uuid::Uuid;

use super::*;
use crate::custom::report::PluginFinding;
use crate::options::LuaOptions;
use crate::testing::{describe, patient_options, request};
use crate::worker;

const HANDLER: &str = "return { PRIORITY = 1, VERSION = '1.0.0' }";

/// Loads the plugin `mine` into a new state. The files of the plugin are in the returned folder.
fn loaded(handler: &str, schema: &str) -> (Result<&'static CustomPlugin, String>, TempDir) {
    let root = tempfile::tempdir().unwrap();
    let folder = root.path().join("kong/plugins/mine");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("handler.lua"), handler).unwrap();
    fs::write(folder.join("schema.lua"), schema).unwrap();
    fs::write(folder.join("late.lua"), "return 'first'").unwrap();
    // Code that is loaded has five times this limit.
    let (package_path, run_time_max) = (format!("{}/?.lua", root.path().display()), Duration::from_millis(200));
    worker::replace(LuaOptions { package_path, run_time_max, ..LuaOptions::default() }).unwrap();
    (load("mine", &Tools::none()).map(Option::unwrap), root)
}

/// Returns a schema whose record `config` has these attributes, followed by those of the schema itself.
fn schema(config: &str, of_schema: &str) -> String {
    format!(
        "local typedefs = require 'kong.db.schema.typedefs'\n\
         return {{ name = 'other', fields = {{ {{ config = {{ type = 'record', {config} }} }} }}, {of_schema} }}"
    )
}

/// The plugin `mine`, for the validation of its configs.
struct Validator(Plugins);

impl Validator {
    fn new(config: &str, of_schema: &str) -> Self {
        let plugin = loaded(HANDLER, &schema(config, of_schema)).0.unwrap();
        Self(Plugins::default().with_custom(&plugin.declaration, &*plugin.program))
    }

    /// Returns the config as the Admin API shows it, or the errors of the entity.
    fn write(&self, config: &Value) -> Result<Value, Value> {
        let entity = json!({"name": "mine", "config": config}).as_object().unwrap().clone();
        match prepare_standalone(Kind::PLUGINS, entity, Intent::Insert, &self.0, 1) {
            Ok(checked) => Ok(present(Kind::PLUGINS, checked.doc().clone(), &self.0, 1)["config"].clone()),
            Err(rejection) => Err(rejection.body()["fields"].clone()),
        }
    }
}

fn instance(plugin: &'static CustomPlugin, config: &Value, tools: &Tools) -> Box<dyn Plugin> {
    let scope = Scope { route: Some(Uuid::from_u128(2)), ..Scope::default() };
    let config = config.as_object().unwrap();
    let context = BuildContext { id: Uuid::from_u128(1), config, scope, tools, previous_state: None };
    build(InstanceConfig::new(plugin, &context, Some("named")), tools).unwrap()
}

#[test]
fn a_plugin_that_cannot_load_is_named_with_file_and_line() {
    let valid = schema("fields = {}", "");
    let field = |definition: &str| schema(&format!("fields = {{\n{{ a = {definition} }} }}"), "");
    let handler = |members: &str| format!("-- PRIORITY = 1\nreturn {{\n{members} }}");
    let both = "PRIORITY = 1, VERSION = '1', response = print, body_filter = print";
    let rows = [
        ("\nlocal x = = 1".to_owned(), valid.clone(), "handler.lua:2: unexpected symbol near '='"),
        ("\nrequire 'kong.plugins.base_plugin'".to_owned(), valid.clone(), "handler.lua:2: module 'kong.plugins.base"),
        ("local x".to_owned(), valid.clone(), "handler.lua: the module must return the handler"),
        (handler("PRIORITY = 1.5"), valid.clone(), "handler.lua:3: its PRIORITY field is not a valid integer"),
        (handler("PRIORITY = 1"), valid.clone(), "handler.lua: its VERSION field does not follow"),
        (handler("PRIORITY = 1, VERSION = '1.2.3.4'"), valid.clone(), "handler.lua:3: its VERSION field"),
        (handler(both), valid, "handler.lua:3: it implements both `response` and"),
        (HANDLER.to_owned(), "return { fields = {} }".to_owned(), "schema.lua: invalid schema: 'name' must be"),
        (HANDLER.to_owned(), field("typedefs.nope"), "schema.lua:3: schema typedef error: definition nope does not"),
        (HANDLER.to_owned(), field("{ type = 'text' }"), "schema.lua:3: invalid schema: config.a: invalid type: text"),
        (HANDLER.to_owned(), field("{ type = 'set' }"), "config.a: field of type 'set' must declare 'elements'"),
        (HANDLER.to_owned(), field("{ type = 'string', requird = true }"), "unknown attribute 'requird'"),
        (HANDLER.to_owned(), field("{ type = 'string', between = { 1, 2 } }"), "cannot have attribute 'between'"),
        (HANDLER.to_owned(), schema("fields = { a = {} }", ""), "'fields' must be a list of tables with one key each"),
        (HANDLER.to_owned(), schema("fields = {}", "entity_checks = { { no = {} } }"), "no: unknown entity check"),
    ];
    for (handler, schema, expected) in rows {
        let error = loaded(&handler, &schema).0.unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn a_schema_becomes_a_declaration() {
    let schema = "local typedefs = require 'kong.db.schema.typedefs'
        return { name = 'mine', fields = {
          { consumer = typedefs.no_consumer },
          { protocols = typedefs.protocols_http { default = { 'https' } } },
          { config = { type = 'record', fields = {
            { port = typedefs.port { default = 80, description = 'The port.' } },
            { names = { type = 'map', keys = { type = 'string' }, values = typedefs.host, default = {} } },
            { list = { type = 'array', elements = { type = 'number' }, default = {} } },
            { redis = require('kong.tools.redis.schema').config_schema },
          } } },
        } }";
    let plugin =
        loaded("return { PRIORITY = -5, VERSION = '0.3-1', certificate = print, acess = print, log = print }", schema)
            .0
            .unwrap();
    let declaration = &plugin.declaration;
    assert_eq!((declaration.priority, plugin.version.as_str()), (-5, "0.3"));
    assert_eq!((declaration.scopes, declaration.default_protocols), (&["route", "service"][..], &["https"][..]));
    assert_eq!(plugin.description("port"), Some("The port."));
    let misspelt = "the method acess of the handler is not a phase: did you mean access?";
    assert_eq!(declaration.notices(&Default::default()).collect::<Vec<_>>(), [loading::CERTIFICATE, misspelt]);

    let fields = &plugin.schema["fields"][2]["config"]["fields"];
    let port = json!({"type": "integer", "between": [0, 65535], "default": 80, "description": "The port."});
    assert_eq!(fields[0]["port"], port);
    assert_eq!((&fields[1]["names"]["default"], &fields[2]["list"]["default"]), (&json!({}), &json!([])));
    assert_eq!(plugin.schema["entity_checks"], json!([]));
    let config = Validator(Plugins::default().with_custom(declaration, &*plugin.program)).write(&json!({})).unwrap();
    assert_eq!((&config["port"], &config["list"], &config["redis"]["port"]), (&json!(80), &json!([]), &json!(6379)));
}

#[test]
fn each_validator_has_kongs_error_text() {
    let rows = [
        ("{ type = 'integer' }", json!(1), json!("x"), json!("expected an integer")),
        ("{ type = 'string' }", json!("a"), json!(""), json!("length must be at least 1")),
        ("{ type = 'string', len_min = 0, len_max = 1 }", json!(""), json!("ab"), json!("length must be at most 1")),
        ("{ type = 'string', len_eq = 1 }", json!("a"), json!("ab"), json!("length must be 1")),
        ("{ type = 'boolean', eq = false }", json!(false), json!(true), json!("value must be false")),
        ("{ type = 'string', ne = 'x' }", json!("a"), json!("x"), json!("value must not be x")),
        ("{ type = 'number', gt = 0.5 }", json!(0.6), json!(0.5), json!("value must be greater than 0.5")),
        ("{ type = 'number', between = { 0, 1 } }", json!(0.5), json!(2), json!("value should be between 0 and 1")),
        ("{ type = 'string', one_of = { 'a', 'b' } }", json!("a"), json!("c"), json!("expected one of: a, b")),
        ("{ type = 'string', one_of = { 'a' }, err = 'no' }", json!("a"), json!("c"), json!("no")),
        ("{ type = 'integer', not_one_of = { 1, 2 } }", json!(3), json!(2), json!("must not be one of: 1, 2")),
        ("{ type = 'string', match = '^%d+$' }", json!("12"), json!("1%"), json!("invalid value: 1%")),
        ("{ type = 'string', not_match = '%s' }", json!("a"), json!("a b"), json!("invalid value: a b")),
        (
            "{ type = 'string', match_any = { patterns = { 'a', 'b' }, err = 'no' } }",
            json!("b"),
            json!("c"),
            json!("no"),
        ),
        ("{ type = 'string', match_all = { { pattern = 'a', err = 'no' } } }", json!("a"), json!("c"), json!("no")),
        ("{ type = 'string', match_none = { { pattern = 'a' } } }", json!("c"), json!("a"), json!("invalid value: a")),
        ("{ type = 'string', starts_with = '/' }", json!("/a"), json!("a"), json!("should start with: /")),
        ("{ type = 'string', is_regex = true }", json!("a|b"), json!("["), json!("not a valid regex: [")),
        ("{ type = 'string', uuid = true }", json!(Uuid::max()), json!("x"), json!("expected a valid UUID")),
        (
            "{ type = 'set', elements = typedefs.port, contains = 1 }",
            json!([1]),
            json!([2]),
            json!("expected to contain: 1"),
        ),
        ("typedefs.url { referenceable = true }", json!("{vault://env/a}"), json!("a"), json!("missing host in url")),
        ("typedefs.ip", json!("::1"), json!("a"), json!("not an ip address: a")),
        ("{ type = 'string', custom_validator = tonumber }", json!("1"), json!("x"), json!("failed validating: x")),
        (
            "typedefs.methods",
            json!(["GET"]),
            json!(["GET", "x", 1]),
            json!([null, "invalid value: x", "expected a string"]),
        ),
        ("typedefs.lua_code", json!({"a": "return"}), json!({"a": 1}), json!("expected a string")),
        (
            "typedefs.sources",
            json!([{"ip": null, "port": 1}]),
            json!([{}]),
            json!([{"@entity": ["at least one of these fields must be non-empty: 'ip', 'port'"]}]),
        ),
    ];
    let fields: Vec<String> = rows.iter().enumerate().map(|(n, row)| format!("{{ f{n} = {} }}", row.0)).collect();
    let validator = Validator::new(&format!("fields = {{ {} }}", fields.join(", ")), "");
    let (mut valid, mut invalid, mut errors) = (json!({}), json!({}), json!({}));
    for (n, (_, accepted, refused, error)) in rows.into_iter().enumerate() {
        let name = format!("f{n}");
        (valid[&name], invalid[&name], errors[&name]) = (accepted, refused, error);
    }
    assert_eq!(validator.write(&valid), Ok(valid));
    assert_eq!(validator.write(&invalid), Err(json!({ "config": errors })));
}

#[test]
fn each_entity_check_has_kongs_error_text_at_the_top_and_in_a_record() {
    let (none, one, both) = (json!({}), json!({"a": "x"}), json!({"a": "x", "b": "x"}));
    let conditional = "conditional = { if_field = '@a', if_match = { eq = 'x' }, then_field = '@b', then_match = ";
    let rows = [
        ("at_least_one_of = { '@a', '@b' }".to_owned(), &one, &none, "at least one of these fields must be non-empty: '@a', '@b'"),
        ("only_one_of = { '@a', '@b' }".to_owned(), &one, &both, "exactly one of these fields must be non-empty: '@a', '@b'"),
        ("distinct = { '@a', '@b' }".to_owned(), &one, &both, "values of these fields must be distinct: '@a', '@b'"),
        ("mutually_required = { '@a', '@b' }".to_owned(), &both, &one, "all or none of these fields must be set: '@a', '@b'"),
        ("mutually_exclusive = { '@a', '@b' }".to_owned(), &one, &both, "only one or none of these fields must be set: '@a', '@b'"),
        (
            "mutually_exclusive_sets = { set1 = { '@a' }, set2 = { '@b' } }".to_owned(),
            &one,
            &both,
            "these sets are mutually exclusive: ('@a'), ('@b')",
        ),
        (format!("{conditional} {{ required = true }} }}"), &both, &one, "failed conditional validation given value of field '@a'"),
        (format!("{conditional} {{ eq = ngx.null }}, then_err = 'not with %s' }}"), &one, &both, "not with @a"),
        (
            "conditional_at_least_one_of = { if_field = '@a', if_match = { eq = 'x' }, then_at_least_one_of = { '@b' }, \
             then_err = 'set %s' }"
                .to_owned(),
            &none,
            &one,
            "set '@b'",
        ),
        (
            "custom_entity_check = { field_sources = { '@b' }, fn = function(it) \
             return (it.config or it).b == ngx.null, 'no b' end }"
                .to_owned(),
            &one,
            &both,
            "no b",
        ),
    ];
    let fields = "fields = { { a = { type = 'string' } }, { b = { type = 'string' } } }";
    for (rule, valid, invalid, text) in rows {
        let checks = |prefix| format!("entity_checks = {{ {{ {} }} }}", rule.replace('@', prefix));
        let at_top = Validator::new(fields, &checks("config."));
        assert!(at_top.write(valid).is_ok(), "{rule}");
        assert_eq!(at_top.write(invalid).unwrap_err()["@entity"], json!([text.replace('@', "config.")]), "{rule}");
        let in_record = Validator::new(&format!("{fields}, {}", checks("")), "");
        assert!(in_record.write(valid).is_ok(), "{rule}");
        assert_eq!(
            in_record.write(invalid).unwrap_err()["config"]["@entity"],
            json!([text.replace('@', "")]),
            "{rule}"
        );
    }
}

#[test]
fn a_validator_can_change_the_config_and_its_errors_refuse_the_write() {
    let validator = Validator::new(
        "fields = { { a = { type = 'string' } } }, custom_validator = function(config)
           while config.a == 'loop' do end
           config.a = config.a:upper()
           return true
         end",
        "",
    );
    assert_eq!(validator.write(&json!({"a": "x"})), Ok(json!({"a": "X"})));
    for (config, line) in [(json!({}), 4), (json!({"a": "loop"}), 3)] {
        let error = validator.write(&config).unwrap_err().to_string();
        assert!(error.contains(&format!("schema.lua:{line}:")), "{error}");
    }
}

#[test]
fn shorthands_are_replaced() {
    let validator = Validator::new(
        "fields = { { new = { type = 'integer' } } }, shorthand_fields = {
           { seconds = { type = 'integer', func = function(value) return { new = value * 1000 } end } },
           { old = { type = 'integer', func = function(value) return { new = value } end, deprecation = {
             message = 'use new', removal_in_version = '2.0', replaced_with = { { path = { 'new' } } } } } },
         }",
        "",
    );
    assert_eq!(validator.write(&json!({"seconds": 2})), Ok(json!({"new": 2000, "old": 2000})));
    assert_eq!(validator.write(&json!({"old": 3})), Ok(json!({"new": 3, "old": 3})));
    assert_eq!(validator.write(&json!({"seconds": "x"})), Err(json!({"config": {"seconds": "expected an integer"}})));
}

#[test]
fn a_handler_gets_its_config_as_in_kong() {
    let handler = "local Handler = { PRIORITY = 1, VERSION = '1' }
        function Handler:access(config)
          assert(self == Handler and config == (self.first or config))
          self.first = config
          assert(config.unset == nil and config.dropped == nil and config.added == 7 and config.inner.deep == true)
          assert(#config.set == 1 and config.set.a and not config.set.b)
          assert(config.route_id:sub(-2) == '02' and config.service_id == nil and config.__plugin_id:sub(-2) == '01')
          assert(config.plugin_instance_name == 'named' and config.__key__ and config.__seq__ and config.__ws_id)
          assert(require('kong.plugins.mine.late') == 'first')
        end
        return Handler";
    let fields = "fields = {
        { unset = { type = 'integer', default = 1 } },
        { added = { type = 'integer', default = 7 } },
        { set = { type = 'set', elements = { type = 'string' } } },
        { inner = { type = 'record', fields = { { deep = { type = 'boolean', default = true } } } } },
    }";
    let (plugin, root) = loaded(handler, &schema(fields, ""));
    fs::write(root.path().join("kong/plugins/mine/late.lua"), "return 'second'").unwrap();
    let instance = instance(plugin.unwrap(), &json!({"unset": null, "dropped": 1, "set": ["a"]}), &Tools::none());
    for _ in 0..2 {
        let step = instance.access(&mut request().exchange());
        assert_eq!(describe(&step), "continue", "{step:?}");
    }
}

#[test]
fn a_worker_has_room_for_the_configs_of_many_instances() {
    let handler = "return { PRIORITY = 1, VERSION = '1', access = function() end }";
    let (plugin, tools) = (loaded(handler, &schema("fields = {}", "")).0.unwrap(), Tools::none());
    let instances: Vec<_> = (0..9_000).map(|_| instance(plugin, &json!({}), &tools)).collect();
    let mut fixture = request();
    assert!(instances.iter().all(|instance| describe(&instance.access(&mut fixture.exchange())) == "continue"));
}

/// Returns the errors and warnings about a repository with the plugin `mine`, whose handler begins with `code`.
fn surveyed(code: &str, files: &[(&str, &str)]) -> Vec<String> {
    let root = tempfile::tempdir().unwrap();
    let (folder, handler) = (root.path().join("kong/plugins/mine"), format!("{code}\n{HANDLER}"));
    let handler = handler.replace("PRIORITY", "log = print, PRIORITY");
    let schema = schema("fields = { { policy = { type = 'string', one_of = { 'a', 'b' }, default = 'a' } } }", "");
    fs::create_dir_all(&folder).unwrap();
    for (name, text) in [("handler.lua", &*handler), ("schema.lua", &*schema)].iter().chain(files) {
        fs::write(folder.join(name), text).unwrap();
    }
    worker::replace(patient_options()).unwrap();
    let text = |finding| match finding {
        PluginFinding::Works(_) => None,
        PluginFinding::Missing(text) => Some(format!("error {text}")),
        PluginFinding::Warning(text) => Some(format!("warning {text}")),
    };
    let reports = survey_beside(root.path(), &Tools::none(), &|path| path == "/taken/1").unwrap();
    reports.into_iter().flat_map(|report| report.findings).filter_map(text).collect()
}

#[test]
fn a_survey_has_errors_for_what_fails_and_warnings_for_what_does_not_run() {
    let called = |code: &str| format!("local function f(it) {code} end");
    let capture = "return function(it) if it then ngx.location.capture(it) end end";
    let rockspec = "build = { modules = { ['kong.plugins.mine.handler'] = 'handler.lua',
        ['kong.plugins.mine.schema'] = 'schema.lua' } }";
    let computed = called("require('kong.plugins.mine.' .. it)");
    let (own_table, daos) =
        ("return function() kong.db.mine:select() end", ("daos.lua", "return { { name = 'mine' } }"));
    type Row<'a> = (String, &'a [(&'a str, &'a str)], &'a [(&'a str, &'a str)]);
    let rows: &[Row<'_>] = &[
        (called("kong.db.consumers:update() kong.db.consumers:upsert_by_username() kong.version:sub(1)"), &[], &[]),
        (called("socket.sleep(1) ngx.var.upstream_uri = ngx.var.other it:proxy_request()"), &[], &[]),
        (called("kong.db.consumers:truncate()"), &[], &[("error", "kong.db.consumers.truncate is not supported")]),
        (called("require 'resty.http' it:proxy_request()"), &[], &[("error", "proxy_request of resty.http")]),
        (called("require 'resty.openssl.pkey' it:sign_raw()"), &[], &[("error", "sign_raw of resty.openssl")]),
        (called("require 'socket' function it:accept() end it:accept()"), &[], &[]),
        (called("local s = require 'socket' local bind = s.bind bind()"), &[], &[("error", "bind of socket")]),
        (called("local s = require 'socket' return s.bind and s.bind()"), &[], &[("warning", "bind of socket")]),
        (called("ngx.var.tenant = 1"), &[], &[("error", "nginx_proxy_set = $tenant")]),
        (called("pcall(function() local a = require 'absent' end)"), &[], &[("warning", "can do without it")]),
        ("local a = kong or require 'absent'".to_owned(), &[], &[("warning", "loads without running this line")]),
        ("require 'kong.plugins.mine.a'".to_owned(), &[("a.lua", capture)], &[("error", "ngx.location.capture")]),
        ("require 'library'".to_owned(), &[("../../../library.lua", capture)], &[("warning", "only in some cases")]),
        (String::new(), &[("tool.lua", "require 'absent'")], &[("warning", "no code of the plugin requires")]),
        (computed.clone(), &[("a.lua", own_table), daos], &[("error", "daos.lua"), ("error", "kong.db.mine")]),
        (computed, &[("b.lua", own_table), daos], &[("warning", "daos.lua"), ("warning", "config.policy to b")]),
        (String::new(), &[("daos.lua", "return { { name = 'acls' } }")], &[("warning", "tidegate's own acls")]),
        (called("require 'kong.plugins.mine.a'"), &[("a.lua", ""), ("a.rockspec", rockspec)], &[("error", "omits")]),
        (String::new(), &[("api.lua", "return { ['/a'] = {}, ['/taken/:b'] = {} }")], &[("warning", "/taken/:b")]),
        (String::new(), &[("api.lua", "return 1")], &[("error", "must return a table of routes")]),
    ];
    for (code, files, expected) in rows {
        let found = surveyed(code, files);
        let agrees = |(text, (label, part)): (&String, &(&str, &str))| text.starts_with(label) && text.contains(part);
        assert!(
            found.len() == expected.len() && found.iter().zip(*expected).all(agrees),
            "{code} {files:?}: {found:#?}"
        );
    }
}
