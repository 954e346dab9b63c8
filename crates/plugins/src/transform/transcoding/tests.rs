use std::sync::Arc;

use http::{HeaderMap, HeaderName, Method, StatusCode};
use prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor};
use serde_json::{Value, json};
use tempfile::TempDir;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::plugin::exchange::response_control::{
    BufferedResponse, BufferedTrailers, ResponseBuffering, ResponseOverride,
};
use tidegate_core::plugin::{Plugin, PluginResponse, Step};

use crate::bundled::declarations;
use crate::testing::ExchangeFixture;
use crate::transform::transcoding::json_dialect::JsonDialect;
use crate::transform::transcoding::json_reader::{parse_json, read_message};
use crate::transform::transcoding::json_writer::write_message;
use crate::transform::transcoding::proto_file::ProtoFile;

/// Writes files into a new folder. Returns it, and a config that names the first file.
pub(crate) fn write_files(files: &[(&str, &str)]) -> (TempDir, Value) {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    let config = json!({"proto": folder.path().join(files[0].0)});
    (folder, config)
}

/// Loads the first of these files. In an error, `DIR` stands for their folder.
pub(crate) fn load(files: &[(&str, &str)]) -> Result<Arc<ProtoFile>, String> {
    let (folder, config) = write_files(files);
    let loaded = ProtoFile::of_config(config.as_object().unwrap()).unwrap();
    loaded.map_err(|error| error.replace(folder.path().to_str().unwrap(), "DIR"))
}

pub(crate) fn frame(flags: u8, payload: &[u8]) -> Vec<u8> {
    [&[flags][..], &(payload.len() as u32).to_be_bytes(), payload].concat()
}

fn header_map(headers: &[(&'static str, &str)]) -> HeaderMap {
    headers.iter().map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap())).collect()
}

/// Returns a request such as `POST /a?b`.
pub(crate) fn request(line: &str, content_type: &str, body: &[u8]) -> ExchangeFixture {
    let (method, target) = line.split_once(' ').unwrap();
    let mut fixture = ExchangeFixture::get(target).with_header("content-type", content_type);
    fixture.request.method = method.parse::<Method>().unwrap();
    fixture.body = Some(body.to_vec().into());
    fixture.details.response_source = Some(ResponseSource::Service);
    fixture
}

/// Runs `access`. An error has the status, the body and the headers of the plugin's response.
pub(crate) fn access(plugin: &dyn Plugin, fixture: &mut ExchangeFixture) -> Result<(), (u16, String, HeaderMap)> {
    let path = fixture.request.target.path().to_vec();
    let mut exchange = fixture.exchange();
    exchange.path = &path;
    outcome(plugin.access(&mut exchange))
}

fn outcome(step: Step) -> Result<(), (u16, String, HeaderMap)> {
    match step {
        Step::Continue => Ok(()),
        Step::Respond(PluginResponse::Exit { status, headers, body }) => {
            Err((status.as_u16(), String::from_utf8(body.into()).unwrap(), headers.into_iter().collect()))
        }
        Step::Fail(reason) => Err((500, reason.into(), HeaderMap::new())),
        other => panic!("{other:?}"),
    }
}

/// A response of the service, which arrives in pieces of `piece_bytes`.
#[derive(Clone, Copy)]
pub(crate) struct ServiceResponse<'a> {
    pub(crate) status: u16,
    pub(crate) headers: &'a [(&'static str, &'a str)],
    pub(crate) body: &'a [u8],
    pub(crate) piece_bytes: usize,
    pub(crate) trailers: &'a [(&'static str, &'a str)],
}

impl ServiceResponse<'_> {
    pub(crate) const EMPTY: Self = Self { status: 200, headers: &[], body: b"", piece_bytes: 1, trailers: &[] };
    pub(crate) const OK: Self = Self { trailers: &[("grpc-status", "0")], ..Self::EMPTY };

    /// Passes a response through the filters of `plugin`. Returns the head, and the body or why it was aborted.
    pub(crate) fn filter(
        &self,
        plugin: &dyn Plugin,
        fixture: &mut ExchangeFixture,
    ) -> (ResponseHead, Result<Vec<u8>, &'static str>) {
        let mut head = ResponseHead::default();
        (head.status, head.headers) = (StatusCode::from_u16(self.status).unwrap(), header_map(self.headers));
        let mut exchange = fixture.exchange();
        if ResponseBuffering::is_enabled(exchange.extensions) {
            let (status, headers, body) = (head.status, head.headers.clone(), self.body.to_vec().into());
            exchange.extensions.insert(BufferedResponse { status, headers, body });
            exchange.extensions.insert(BufferedTrailers(header_map(self.trailers)));
        }
        plugin.header_filter(&mut exchange, &mut head);
        if let Some(ResponseOverride::Body(body)) = exchange.extensions.remove() {
            return (head, Ok(body.into()));
        }
        let Some(mut filter) = plugin.body_filter(&mut exchange, &head) else { return (head, Ok(self.body.to_vec())) };
        let mut out = Vec::new();
        self.body.chunks(self.piece_bytes).for_each(|piece| filter.filter(piece, false, &mut out));
        filter.trailers(&mut Some(header_map(self.trailers)).filter(|trailers| !trailers.is_empty()));
        filter.filter(b"", true, &mut out);
        (head, filter.failure().map_or(Ok(out), Err))
    }
}

#[test]
fn imports_are_found_beside_and_above_a_file() {
    let main = "\u{feff}syntax = 'proto3';\r\npackage shop.v1;
        import public 'sibling.proto'; import 'shop/types/id.proto'; import \"../types/price.proto\";
        service Main { rpc Get(types.Id) returns (types.Price); }";
    let file = load(&[
        ("api/shop/v1/main.proto", main),
        ("api/shop/v1/sibling.proto", "message M {} service Public { rpc Get(M) returns (M); }"),
        ("api/shop/types/id.proto", "package shop.types; message Id {} service Private { rpc Get(Id) returns (Id); }"),
        (
            "api/shop/types/price.proto",
            "package shop.types; import './id.proto'; message Price { optional Id id = 1; }",
        ),
    ]);
    let paths = ["/shop.v1.Main/Get", "/Public/Get", "/shop.types.Private/Get"];
    assert_eq!(paths.map(|path| file.as_ref().unwrap().method(path.as_bytes()).is_some()), [true, true, false]);
}

#[test]
fn options_of_other_tools_need_no_declaration() {
    let text = "syntax = 'proto3'; import 'validate/validate.proto'; import 'google/api/annotations.proto';
        option php_generic_services = true; option (openapi) = { info: { title: 'a' } };
        enum E { option allow_alias = true; option (x) = 1; A = 0; B = 0 [(x) = 1]; }
        message M {
            option (x) = 1;
            message N { string a = 1 [(validate.rules).string.min_len = 1, json_name = 'b', deprecated = true]; }
            oneof o { option (validate.required) = true; N n = 1; }
            map<string, E> m = 2;
        }
        service S { option (x) = 1; rpc R(M) returns (M) { option (x) = 1; option (google.api.http).get = '/r'; } }";
    assert!(load(&[("a.proto", text)]).unwrap().rules.find(&Method::GET, b"/r").is_ok());
}

#[test]
fn a_rule_may_have_several_methods_and_no_import_or_semicolon() {
    let text =
        "message M {} service S { rpc R(M) returns (M) { option (google.api.http) = { get: '/a' post: '/b' } }; }";
    let file = load(&[("a.proto", text)]).unwrap();
    assert!(file.rules.find(&Method::GET, b"/a").is_ok() && file.rules.find(&Method::POST, b"/b").is_ok());
}

#[test]
fn the_most_specific_rule_applies_in_any_order() {
    // Each template with a path for which it is the most specific one.
    let mut rules = [
        ("/p/{a=**}", "/p/x/y/z"),
        ("/p/{a=**}/end", "/p/x/y/end"),
        ("/p/{a}", "/p/x"),
        ("/p/{a}.json", "/p/x.json"),
        ("/p/{a}.min.json", "/p/x.min.json"),
        ("/p/search", "/p/search"),
        ("/p", "/p"),
        ("/p/{a=*/*}", "/p/x/y"),
        ("/p/{a}/y2", "/p/x/y2"),
        ("/p/{a=own/*}", "/p/own/y2"),
        ("/p/{a=**}:move", "/p/x/y:move"),
        ("/p/{a}:move", "/p/x:move"),
        ("/p/all:move", "/p/all:move"),
    ];
    for _ in 0..2 {
        let method = |(at, (template, _)): (usize, &(&str, &str))| {
            format!("rpc R{at}(M) returns (M) {{ option (google.api.http).get = '{template}'; }}")
        };
        let methods: String = rules.iter().enumerate().map(method).collect();
        let any = "rpc Any(M) returns (M) { option (google.api.http).custom = { kind: '*' path: '/p/search' }; }";
        let text = format!("message M {{ optional string a = 1; }} service S {{ {any} {methods} }}");
        let file = load(&[("a.proto", &text)]).unwrap();
        for (at, (_, path)) in rules.iter().enumerate() {
            let found = file.rules.find(&Method::GET, path.as_bytes()).unwrap();
            assert_eq!(found.binding.method.name(), format!("R{at}"), "{path}");
        }
        assert_eq!(file.rules.warnings, [""; 0]);
        rules.reverse();
    }
}

#[test]
fn errors_name_the_file_and_the_line() {
    let check = |files: &[(&str, &str)], expected: &str| {
        let error = load(files).err().unwrap();
        assert!(error.starts_with(&format!("cannot use config.proto: {expected}")), "{error}");
    };
    check(&[("a.proto", "syntax = 'proto3';\nmessage A { string a = 1 }")], "DIR/a.proto:2:26: expected");
    check(&[("a.proto", "import 'b.proto';"), ("b.proto", "\n\nmessage {}")], "DIR/b.proto:3:9: expected");
    check(&[("a.proto", "\nimport 'x/b.proto';")], "DIR/a.proto:2: import 'x/b.proto' not found in DIR or above");
    check(&[("a.proto", "\nmessage A { optional B b = 1; }")], "DIR/a.proto:2:22: name 'B' is not defined");
    check(
        &[("a.proto", "import 'b.proto';"), ("b.proto", "import 'a.proto';")],
        "DIR/a.proto: the file imports itself",
    );
    check(&[("a.proto", "// a\nedition = '2023';")], "DIR/a.proto: editions are not supported");
    check(&[("a.proto", &" ".repeat(5 << 20))], "DIR/a.proto: the file is larger than 4 MiB");
    assert!(load(&[("token", "secret")]).err().unwrap().ends_with("DIR/token: not a valid .proto file"));
}

#[test]
fn a_write_is_warned_of_the_current_state_of_the_file() {
    let rule = |rule: &str| {
        format!(
            "import 'google/api/annotations.proto'; message M {{ optional string a = 1; }}
            service S {{ rpc R(M) returns (M) {{ option (google.api.http) = {{ {rule} }}; }} }}"
        )
    };
    let (folder, config) = write_files(&[("a.proto", "")]);
    let check = |text: &str, plugin: &str, expected: &str| {
        std::fs::write(folder.path().join("a.proto"), text).unwrap();
        let warnings = declarations().review(plugin, config.as_object().unwrap()).join("\n");
        assert!(warnings.contains(expected) && warnings.is_empty() == expected.is_empty(), "{text}: {warnings}");
    };
    check("", "grpc-gateway", "no method with a google.api.http rule");
    check("", "grpc-web", "");
    check("x", "grpc-web", "a.proto:1:1: expected");
    check(&rule("get: '/{a}'"), "grpc-gateway", "");
    check(&rule("get: '/{b}'"), "grpc-gateway", "the rule '/{b}' of S.R names the unknown field 'b'");
    check(&rule("get: '/{a'"), "grpc-gateway", "has no effect, because a brace is not closed");
    let twice = rule("get: '/{a}' }; } rpc T(M) returns (M) { option (google.api.http) = { get: '/{a=*}'");
    check(&twice, "grpc-gateway", "the rule '/{a=*}' of S.T has no effect, because one of S.R matches the same");
    let missing = declarations().review("grpc-gateway", json!({"proto": folder.path()}).as_object().unwrap());
    assert!(missing[0].contains(": no such file; requests get status 500"), "{missing:?}");
}

/// Returns the type of a message with these fields.
pub(super) fn message_with(syntax: &str, fields: &str) -> MessageDescriptor {
    let imports = ["timestamp", "duration", "wrappers", "struct", "field_mask", "any"];
    let imports = imports.map(|name| format!("import 'google/protobuf/{name}.proto';")).concat();
    let text = format!(
        "syntax = '{syntax}'; package google.test; {imports} enum E {{ A = 0; B = 1; }} message M {{ {fields} }}
        service S {{ rpc R(M) returns (M); }}"
    );
    load(&[("a.proto", &text)]).unwrap().method(b"/google.test.S/R").unwrap().input()
}

/// Converts JSON to an encoded message and back. An error is the `grpc-message` of the refusal.
fn round_trip(descriptor: &MessageDescriptor, json: &str, dialect: JsonDialect) -> String {
    match parse_json(json.as_bytes()).and_then(|json| read_message(descriptor, &json, dialect)) {
        Ok(message) => {
            let message = DynamicMessage::decode(descriptor.clone(), &message.encode_to_vec()[..]).unwrap();
            String::from_utf8(write_message(&message, None, dialect).unwrap()).unwrap()
        }
        Err(refusal) => outcome(refusal.into()).unwrap_err().2["grpc-message"].to_str().unwrap().to_owned(),
    }
}

#[test]
fn each_type_has_its_form_in_kongs_dialect() {
    let check = |field_type: &str, sent: &str, expected: &str| {
        let descriptor = message_with("proto3", &format!("{field_type} a_b = 1;"));
        let returned = round_trip(&descriptor, &format!(r#"{{"aB":{sent},"unknown":1}}"#), JsonDialect::Kong);
        let value = returned.strip_prefix(r#"{"a_b":"#).and_then(|rest| rest.strip_suffix('}'));
        assert_eq!(value.unwrap_or(&returned), expected, "{field_type} {sent}");
    };
    check("int64", "-9223372036854775808", "-9223372036854775808");
    check("uint64", r#""18446744073709551615""#, "18446744073709551615");
    check("int32", "1e3", "1000");
    check("int32", "2147483648", "aB: expected int32");
    check("int32", "1.5", "aB: expected int32");
    check("float", "0.1", "0.1");
    check("double", r#""-Infinity""#, r#""-Infinity""#);
    check("string", "1", "aB: expected string");
    check("string", "null", "aB: expected string");
    check("bytes", r#""ä""#, r#""ä""#);
    check("repeated E", r#"["B",0,7]"#, r#"["B","A",7]"#);
    check("E", r#""C""#, "aB: expected google.test.E");
    check("repeated bool", "{}", "[]");
    check("map<int32, E>", r#"{"2":1,"-1":"A"}"#, r#"{"-1":"A","2":"B"}"#);
    check("M", r#"{"a_b":{"a_b":[]}}"#, "aB.a_b.a_b: expected an object");
    for time in ["2023-01-02T03:04:05Z", "2023-01-02T04:04:05.5+01:00", "2023-01-02T03:04:05", "2023-01-02 03:04:05Z"] {
        check("protobuf.Timestamp", &format!("{time:?}"), r#""2023-01-02T03:04:05""#);
    }
    check("protobuf.Timestamp", r#""9999-12-31T23:59:59""#, r#""9999-12-31T23:59:59""#);
    check("protobuf.Timestamp", r#""yesterday noon""#, "aB: expected google.protobuf.Timestamp");
    check("protobuf.Duration", r#""1.5s""#, r#"{"seconds":1,"nanos":500000000}"#);
    check("protobuf.Duration", r#"{"seconds":2}"#, r#"{"seconds":2,"nanos":0}"#);
    check("protobuf.Int32Value", "7", r#"{"value":7}"#);
    check("protobuf.BytesValue", r#""a b""#, r#"{"value":"a b"}"#);
    check("protobuf.FieldMask", r#""a,bC""#, r#"{"paths":["a","b_c"]}"#);
    let structure = r#"{"fields":{"k":{"kind":"bool_value","bool_value":true}}}"#;
    check("protobuf.Struct", r#"{"k":true}"#, structure);
    check("protobuf.Struct", structure, structure);
}

#[test]
fn unset_fields_appear_if_they_have_a_default() {
    let fields = "optional int32 a = 1; repeated E b = 2; map<string, M> c = 3; oneof o { E d = 4; bool e = 5; }";
    let proto3 = message_with("proto3", &format!("{fields} M f = 6; E g = 7;"));
    assert_eq!(round_trip(&proto3, "{}", JsonDialect::Kong), r#"{"b":[],"c":{},"g":"A"}"#);
    let set = round_trip(&proto3, r#"{"a":0,"e":false}"#, JsonDialect::Kong);
    assert_eq!(set, r#"{"a":0,"b":[],"c":{},"o":"e","e":false,"g":"A"}"#);
    let proto2 =
        message_with("proto2", "required int32 a = 1; optional E b = 2 [default = B]; repeated group G = 3 {}");
    assert_eq!(round_trip(&proto2, r#"{"a":0,"g":[{}]}"#, JsonDialect::Kong), r#"{"a":0,"g":[{}]}"#);
}

#[test]
fn the_standard_dialect_returns_what_it_reads() {
    let fields = "int64 a_b = 1; bytes c = 2; protobuf.Timestamp d = 3; protobuf.Struct e = 4; protobuf.Any f = 5;
        protobuf.Value g = 6; string h = 7;";
    let json = r#"{"aB":"7","c":"/w==","d":"2023-01-02T03:04:05.500Z","e":{"fields":{}},"f":{"@type":"type.googleapis.com/google.test.M","h":"x"},"g":null}"#;
    let descriptor = message_with("proto3", fields);
    assert_eq!(round_trip(&descriptor, json, JsonDialect::Standard), json);
    assert_eq!(round_trip(&descriptor, r#"{"h":null,"d":null}"#, JsonDialect::Standard), "{}");
}

#[test]
fn the_number_of_json_values_is_bounded() {
    let many = "0,".repeat(250_000);
    let descriptor = message_with("proto3", "");
    assert!(round_trip(&descriptor, &format!("[{many}0]"), JsonDialect::Kong).contains("more than 250000 values"));
    assert_eq!(round_trip(&descriptor, &format!(r#"{{"a":"\"{many}"}}"#), JsonDialect::Kong), "{}");
}
