use serde_json::{Value, json};

use crate::plugins::oas_validation::PLUGIN;
use crate::plugins::request_validator;
use crate::plugins::tests::calls::{TestedPlugin, assert_outcome};

fn to(name: &str) -> String {
    format!("{{$ref: '#/components/schemas/{name}'}}")
}

#[test]
fn the_keywords_of_openapi_have_their_meaning_for_requests() {
    let components =
        "{Id: {type: integer, readOnly: true}, Base: {properties: {id: {$ref: '#/components/schemas/Id'}}}}";
    let inherited = format!("{{allOf: [{}, {{required: [id, name]}}]}}", to("Base"));
    let closed = format!("{{allOf: [{}], unevaluatedProperties: false}}", to("Base"));
    let sibling = "{$ref: '#/components/schemas/Id', maximum: 1}";
    for (version, schema, body, expected) in [
        ("3.0.3", "{type: string}", "null", "must be a string"),
        ("3.0.3", "{type: string, nullable: true}", "null", ""),
        ("3.0.3", "{type: string, enum: [a], nullable: true}", "null", ""),
        ("3.0.3", &format!("{{allOf: [{}], nullable: true}}", to("Id")), "null", ""),
        ("3.0.3", &format!("{{allOf: [{}], nullable: true}}", to("Id")), "true", "must be an integer"),
        ("3.0.3", "{minimum: 1, exclusiveMinimum: true}", "1", "greater than 1"),
        ("3.0.3", "{minimum: 1, exclusiveMinimum: false}", "1", ""),
        ("3.0.3", "{enum: [yes, no]}", r#""no""#, ""),
        ("3.0.3", r"{pattern: '^{[\w-/]{2}\p{L}}\Z'}", r#""{-/ä}""#, ""),
        ("3.0.3", r"{pattern: '^[\w-/]$'}", r#"".""#, "must match the pattern"),
        ("3.1.0", &closed, r#"{"id": 1}"#, ""),
        ("3.1.0", &closed, r#"{"id": true}"#, "/id must be an integer"),
        ("3.1.0", &closed, r#"{"other": 1}"#, "1 field that the schema does not allow"),
        ("3.1.0", &format!("{{anyOf: [{}, {{type: 'null'}}]}}", to("Id")), "{}", "must be an integer or null"),
        ("3.0.3", sibling, "2", ""),
        ("3.1.0", sibling, "2", "at most 1"),
        ("3.0.3", &inherited, r#"{"name": 1}"#, ""),
        ("3.0.3", &inherited, r#"{"name": 1, "id": 1}"#, ""),
        ("3.0.3", &inherited, "{}", "/name is required"),
        ("3.0.3", "{type: integer, format: int32}", "3000000000", "format int32"),
        ("3.1.0", "{format: uuid}", r#""a""#, "format uuid"),
        ("3.1.0", "{items: {$ref: '#/$defs/A'}, $defs: {A: {type: string}}}", "[1]", "/0 must be a string"),
        ("3.1.0", r"{pattern: '^(?!a)\d$'}", r#""٣""#, "must match the pattern"),
    ] {
        assert_outcome(&TestedPlugin::of_schema(version, schema, components).unwrap().post(body), expected, schema);
    }
}

#[test]
fn a_discriminator_selects_the_schema_and_its_errors() {
    let (pet, cat, dog) = (to("Pet"), to("Cat"), to("Dog"));
    let children =
        format!("Cat: {{allOf: [{pet}, {{required: [lives]}}]}}, Dog: {{allOf: [{pet}, {{required: [bark]}}]}}");
    for parent in [
        format!("oneOf: [{cat}, {dog}], discriminator: {{propertyName: kind, mapping: {{cat: Cat}}}}"),
        "discriminator: {propertyName: kind, mapping: {cat: '#/components/schemas/Cat'}}".to_owned(),
    ] {
        let components = format!("{{Pet: {{required: [name], {parent}}}, {children}}}");
        let plugin = TestedPlugin::of_schema("3.0.3", &format!("{{allOf: [{pet}]}}"), &components).unwrap();
        for (body, expected) in [
            (r#"{"kind": "cat", "name": 1, "lives": 9, "bark": 1}"#, ""),
            (r#"{"kind": "cat", "name": 1, "bark": 1}"#, "/lives is required"),
            (r#"{"kind": "Dog", "name": 1}"#, "/bark is required"),
            (r#"{"kind": "Dog", "bark": 1}"#, "/name is required"),
            (r#"{"kind": "eel", "name": 1, "lives": 9}"#, "/kind must be one of"),
            (r#"{"name": 1, "lives": 9}"#, "/kind is required"),
        ] {
            assert_outcome(&plugin.post(body), expected, &format!("{parent} {body}"));
        }
    }
}

#[test]
fn a_write_names_the_place_of_each_mistake() {
    const BODY: &str = "at #/paths/~1/post/requestBody/content/application~1json/schema";
    let doubling = (0..30).map(|at| format!("S{at}: {{allOf: [{0}, {0}]}}, ", to(&format!("S{}", at + 1))));
    let doubling = format!("{{{}S30: {{}}}}", String::from_iter(doubling));
    for (schema, components, expected) in [
        (to("B"), "{}", format!("{BODY}/$ref: the document has nothing at")),
        ("{$ref: 'https://a.test/a'}".to_owned(), "{}", format!("{BODY}/$ref: 'https://a.test/a' is outside")),
        (to("A"), &format!("{{A: {{anyOf: [{}]}}}}", to("A")), "schemas/A".to_owned()),
        (to("A"), &format!("{{A: {}}}", to("A")), "at #/components/schemas/A: the references form a cycle".to_owned()),
        (to("A"), "{A: {properties: {b: {type: int}}}}", "at #/components/schemas/A/properties/b/type".to_owned()),
        (r"{pattern: '(a+)\1'}".to_owned(), "{}", format!("{BODY}/pattern: the pattern")),
        ("{pattern: '(a{999}){999}'}".to_owned(), "{}", format!("{BODY}/pattern: the pattern")),
        (to("S0"), &doubling, "at #/components/schemas/S".to_owned()),
    ] {
        let error = TestedPlugin::of_schema("3.1.0", &schema, components).err().unwrap_or_default();
        assert!(error.contains(&expected), "{schema}: {error}");
    }

    let valid = "{\"openapi\": \"3.1.0\", \"paths\": {\"/a%20b\": {\"get\": {}}}}";
    for (config, expected) in [
        (json!({"api_spec": "swagger: '2.0'"}), "this is Swagger 2"),
        (json!({"api_spec": " ".repeat(9 << 20)}), "has 9.0 MiB, and may have 8"),
        (json!({"api_spec": valid, "validate_response_body": true}), "does not validate responses"),
        (json!({"api_spec": valid, "custom_base_path": "v1"}), "write '/v1'"),
    ] {
        let error = TestedPlugin::new(&PLUGIN, config).err().unwrap_or_default();
        assert!(error.contains(expected), "{error}");
    }

    let encoded = String::from_iter(form_urlencoded::byte_serialize(valid.as_bytes()));
    for document in [valid, &encoded] {
        let plugin = TestedPlugin::new(&PLUGIN, json!({"api_spec": document})).unwrap();
        assert_outcome(&plugin.send("GET /a%20b", &[], ""), "", document);
    }
}

#[test]
fn schemas_that_refer_to_each_other_compile_in_a_document_and_are_bounded_on_a_route() {
    let schemas = |prefix: &str| {
        let property = |own: usize, at: usize| json!({"$ref": format!("{prefix}{}", (own * 7 + at) % 1_000)});
        let schema = |own| Value::from_iter((0..5).map(|at| (format!("p{at}"), property(own, at))));
        Value::from_iter((0..1_000).map(|own| (own.to_string(), json!({"type": "object", "properties": schema(own)}))))
    };
    let plugin = TestedPlugin::of_schema("3.1.0", &to("0"), &schemas("#/components/schemas/").to_string()).unwrap();
    assert_outcome(&plugin.post(r#"{"p1": {"p2": {"p3": 1}}}"#), "/p1/p2/p3 must be an object", "document");

    let schema = json!({"$ref": "#/$defs/0", "$defs": schemas("#/$defs/")});
    let config = json!({"version": "draft202012", "body_schema": schema.to_string()});
    let error = TestedPlugin::new(&request_validator::PLUGIN, config).err().unwrap();
    assert!(error.contains("needs more than 128 MiB"), "{error}");
}
