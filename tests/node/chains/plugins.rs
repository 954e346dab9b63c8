//! The table of the bundled plugins: how each is configured, what it promises, and what clients send to it.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};
use tidegate_base::random::Random;

use crate::chains::choices::Mostly;
use crate::chains::functions::{self, AFTER_TRANSCODING, ANYWHERE};
use crate::chains::promises::Input::{Body, Consumer};
use crate::chains::promises::Instance;
use crate::chains::promises::Part::{Argument, Header, Member};
use crate::chains::promises::Promise::{
    Admits, CallsService, CopiesFormToQuery, Forbids, Guards, GuardsBy, HidesFromClient, HidesFromService, Supplies,
};
use crate::chains::requests::{Request, SIGNING_SECRET, signature};
use crate::chains::service::{ACTIVE_TOKEN, Ports, SECRET_HEADER, SECRET_MEMBER, SECRET_TRAILER};

/// The name of a plugin, its relative frequency in chains, and the generator of its instances.
pub type Row = (&'static str, usize, fn(&mut Random, Ports) -> Instance);

/// The plugins in the order of execution. Those with the frequency 0 come with their protocol.
pub const TABLE: &[Row] = &[
    ("pre-function", 10, |random, _| functions::instance(random, ANYWHERE)),
    ("correlation-id", 2, |random, _| Instance::new(json!({"echo_downstream": random.chance(0.5)}))),
    ("zipkin", 1, |_, ports| Instance::new(json!({"http_endpoint": url(ports, "/logs"), "sample_ratio": 0.1}))),
    ("bot-detection", 2, bot_detection),
    ("cors", 3, cors),
    ("session", 2, |_, _| Instance::new(json!({"secret": SIGNING_SECRET})).promise(Supplies(Consumer))),
    ("mtls-auth", 1, |random, _| authentication(random, json!({"ca_certificates": [AUTHORITY]}), None)),
    ("jwt", 2, jwt),
    ("oauth2", 2, oauth2),
    ("key-auth", 5, key_auth),
    ("ldap-auth", 1, ldap_auth),
    ("basic-auth", 2, basic_auth),
    ("openid-connect", 2, openid_connect),
    ("hmac-auth", 2, hmac_auth),
    ("oidc", 1, oidc),
    ("forward-auth", 3, forward_auth),
    ("grpc-gateway", 0, |_, _| Instance::new(json!({"proto": PROTO}))),
    ("ip-restriction", 1, ip_restriction),
    ("request-size-limiting", 2, request_size_limiting),
    ("acl", 3, acl),
    ("rate-limiting-advanced", 1, |_, _| limit(json!({"limit": [3], "window_size": [YEAR], "identifier": "service"}))),
    ("rate-limiting", 2, |_, _| limit(json!({"year": 3, "limit_by": "service"}))),
    ("quota", 2, quota),
    ("ai-rate-limiting-advanced", 1, ai_rate_limiting_advanced),
    ("service-protection", 1, |_, _| limit(json!({"limit": [3], "window_size": [YEAR]}))),
    ("response-ratelimiting", 1, response_ratelimiting),
    ("metering", 2, metering),
    ("concurrency-limiting", 1, |_, _| Instance::new(json!({"limit": 100}))),
    ("request-validator", 2, request_validator),
    ("oas-validation", 2, oas_validation),
    ("request-transformer-advanced", 5, request_transformer_advanced),
    ("request-transformer", 10, request_transformer),
    ("response-transformer-advanced", 6, response_transformer_advanced),
    ("response-transformer", 12, response_transformer),
    ("redirect", 1, |_, _| Instance::new(json!({"location": "http://moved.test/"})).promise(Guards)),
    ("ai-request-transformer", 1, |_, ports| Instance::new(rewriting(ports)).promise(Supplies(Body))),
    ("ai-prompt-template", 2, ai_prompt_template),
    ("ai-prompt-decorator", 3, ai_prompt_decorator),
    ("ai-prompt-guard", 2, ai_prompt_guard),
    ("ai-proxy-advanced", 1, |_, ports| chat(json!({"targets": [model(ports, "/chat")]}))),
    ("ai-proxy", 2, |_, ports| chat(model(ports, "/chat"))),
    ("ai-response-transformer", 1, |_, ports| Instance::new(rewriting(ports))),
    ("standard-webhooks", 1, standard_webhooks),
    ("aws-lambda", 1, aws_lambda),
    ("proxy-cache", 25, proxy_cache),
    ("opentelemetry", 1, |_, ports| Instance::new(json!({"traces_endpoint": url(ports, "/logs")}))),
    ("prometheus", 1, |_, _| Instance::new(json!({"status_code_metrics": true, "bandwidth_metrics": true}))),
    ("http-log", 1, |_, ports| Instance::new(json!({"http_endpoint": url(ports, "/logs")}))),
    ("statsd", 1, |_, ports| Instance::new(json!({"host": HOST, "port": ports.udp_logs}))),
    ("datadog", 1, |_, ports| Instance::new(json!({"host": HOST, "port": ports.udp_logs}))),
    ("file-log", 1, |_, _| Instance::new(json!({"path": "/dev/null"}))),
    ("udp-log", 1, |_, ports| Instance::new(json!({"host": HOST, "port": ports.udp_logs}))),
    ("tcp-log", 1, |_, ports| Instance::new(json!({"host": HOST, "port": ports.tcp_logs}))),
    ("loggly", 1, |_, ports| Instance::new(json!({"host": HOST, "port": ports.udp_logs, "key": "key"}))),
    ("grpc-web", 0, |_, _| Instance::new(json!({"proto": PROTO}))),
    ("request-termination", 2, request_termination),
    ("post-function", 10, post_function),
];

/// Plugins that depend on each other's work. Some chains begin with one of these groups, which chance alone rarely forms.
pub const COMPANIES: &[&[&str]] = &[
    &["grpc-gateway", "proxy-cache"],
    &["grpc-gateway", "response-transformer"],
    &["grpc-gateway", "request-termination"],
    &["grpc-web", "request-transformer"],
    &["grpc-gateway", "request-transformer-advanced", "response-transformer-advanced"],
    &["response-transformer-advanced", "response-transformer", "proxy-cache"],
    &["cors", "ai-proxy", "proxy-cache"],
];

/// The plugins that cannot take part, each with the reason.
pub const ABSENT: &[(&str, &str)] = &[
    ("acme", "it can only be global, so it would be in all chains of a node"),
    ("connection-limiting", "it runs on TCP, TLS and UDP streams only"),
    ("azure-functions", "it calls port 80 or 443 only, on which a test cannot listen"),
    ("syslog", "it writes to the log of the machine only"),
];

pub const HOST: &str = "127.0.0.1";
const PROTO: &str = "shop.proto";
pub const AUTHORITY: &str = "5b7c1f0e-3a52-4d6b-9c1e-0f2a8d4e6b71";
/// Length of a window in seconds that outlasts the test.
pub const YEAR: u32 = 365 * 86_400;

const KEY: &str = "the-key-of-ann";
/// The stored form of `KEY`, which is hashed. It is a wrong key.
const STORED_KEY: &str = "sha256:8af0254f7f09ed2950bff1b2a9956bee008019cd91e242ea17081664eacd65b7:44ac92c9";
const OAUTH_TOKEN: &str = "the-token-of-ann";
/// `ann:pw-ann` in base64.
const LOGIN: &str = "YW5uOnB3LWFubg==";
/// `bob:pw-bob` in base64.
const LDAP_LOGIN: &str = "Ym9iOnB3LWJvYg==";

/// Returns a declarative configuration with the consumers and their credentials. Only `ann` is in the group `staff`.
pub fn consumers() -> Value {
    let application = "0e1d7c52-6f0b-4a57-8d0c-3b9a4f6e2c18";
    json!({
        "_format_version": "3.0",
        "ca_certificates": [{"id": AUTHORITY, "cert": include_str!("../../scenarios/pki/ca.pem")}],
        "oauth2_tokens": [{"credential": application, "access_token": OAUTH_TOKEN, "expires_in": 0}],
        "consumers": [
            {"username": "guest"},
            {
                "username": "bob",
                "keyauth_credentials": [{"key": "bob"}],
                "jwt_secrets": [{"key": "bob", "secret": SIGNING_SECRET}],
            },
            {
                "username": "ann",
                "acls": [{"group": "staff"}],
                "keyauth_credentials": [{"key": KEY, "hash_key": true}],
                "basicauth_credentials": [{"username": "ann", "password": "pw-ann"}],
                "hmacauth_credentials": [{"username": "ann", "secret": SIGNING_SECRET}],
                "jwt_secrets": [{"key": "ann", "secret": SIGNING_SECRET}],
                "oauth2_credentials": [{"id": application, "name": "app"}],
            },
        ],
    })
}

fn url(ports: Ports, path: &str) -> String {
    format!("http://{HOST}:{}{path}", ports.http)
}

// Authentication

/// Returns an instance that either refuses strangers or admits them as `guest`. `credential`: a valid one, if the plugin
/// can hide it. As in Kong, a plugin with `anonymous` does not look for credentials after another has accepted some.
fn authentication(random: &mut Random, mut config: Value, credential: Option<&'static str>) -> Instance {
    if random.chance(0.3) {
        config["anonymous"] = "guest".into();
        return Instance::new(config).promise(Supplies(Consumer));
    }
    let hidden = credential.filter(|_| random.chance(0.6));
    if credential.is_some() {
        config["hide_credentials"] = hidden.is_some().into();
    }
    let mut instance = Instance::new(config).promise(Supplies(Consumer)).promise(Guards);
    instance.promises.extend(hidden.map(|credential| HidesFromService(Header, credential)));
    instance
}

/// Adds mostly the valid credential, and else a wrong one or none.
fn authorize(random: &mut Random, request: &mut Request, headers: &[&str], scheme: &str, valid: &str) {
    if let Some(credential) = random.mostly(Some(valid), 0.2, &[Some("YW5uOndyb25n"), None]) {
        request.add_header(random.pick(headers), &format!("{scheme} {credential}"));
    }
}

fn key_auth(random: &mut Random, _: Ports) -> Instance {
    let instance = authentication(random, json!({"key_names": ["api-key"], "key_in_body": true}), Some(KEY));
    // Hiding the key decompresses the body.
    let rewrites_body = instance.config["hide_credentials"] == true;
    instance.promise_if(rewrites_body, Supplies(Body)).facet(|random, request| {
        let key = random.mostly(KEY, 0.4, &["bob", "bob", STORED_KEY]);
        for _ in 0..random.mostly(1, 0.2, &[0, 2]) {
            random.pick(&[Request::add_header, Request::add_header, Request::add_argument, Request::add_member])(
                request, "api-key", key,
            );
        }
    })
}

fn jwt(random: &mut Random, _: Ports) -> Instance {
    authentication(random, json!({"header_names": ["x-jwt"]}), None).facet(|random, request| {
        let claims = format!(r#"{{"iss":"{}"}}"#, random.pick(&["ann", "bob"]));
        let signed = [r#"{"alg":"HS256"}"#, &claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".");
        let token = format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature(signed.as_bytes())));
        match random.chance(0.3) {
            true => request.add_argument("jwt", &token),
            false => authorize(random, request, &["X-Jwt"], "Bearer", &token),
        }
    })
}

fn oauth2(random: &mut Random, _: Ports) -> Instance {
    let config = json!({"enable_client_credentials": true, "global_credentials": true, "auth_header_name": "x-oauth"});
    authentication(random, config, Some(OAUTH_TOKEN)).facet(|random, request| match random.chance(0.3) {
        true => request.add_argument("access_token", OAUTH_TOKEN),
        false => authorize(random, request, &["X-Oauth"], "Bearer", OAUTH_TOKEN),
    })
}

fn ldap_auth(random: &mut Random, ports: Ports) -> Instance {
    let config = json!({"ldap_host": HOST, "ldap_port": ports.ldap, "base_dn": "dc=test", "attribute": "cn"});
    authentication(random, config, Some(LDAP_LOGIN))
        .facet(|random, request| authorize(random, request, &["Proxy-Authorization"], "ldap", LDAP_LOGIN))
}

fn basic_auth(random: &mut Random, _: Ports) -> Instance {
    authentication(random, json!({}), Some(LOGIN))
        .facet(|random, request| authorize(random, request, &["Authorization", "Proxy-Authorization"], "Basic", LOGIN))
}

fn hmac_auth(random: &mut Random, _: Ports) -> Instance {
    const DATE: &str = "Tue, 14 Nov 2023 22:13:20 GMT";
    const FIELDS: &str = r#"username="ann", algorithm="hmac-sha256", headers="date""#;
    authentication(random, json!({"clock_skew": i32::MAX}), Some(FIELDS)).facet(|random, request| {
        let signature = BASE64_STANDARD.encode(signature(format!("date: {DATE}").as_bytes()));
        request.add_header("Date", DATE);
        let valid = format!(r#"{FIELDS}, signature="{signature}""#);
        authorize(random, request, &["Authorization", "Proxy-Authorization"], "hmac", &valid);
    })
}

fn openid_connect(random: &mut Random, ports: Ports) -> Instance {
    let config = json!({
        "issuer": url(ports, "/"), "using_pseudo_issuer": true, "client_id": ["gateway"], "client_secret": ["secret"],
        "auth_methods": ["introspection"], "introspection_endpoint": url(ports, "/introspect"),
        "consumer_claim": ["sub"], "cache_tokens_salt": "salt",
    });
    authentication(random, config, None).facet(bearer_token)
}

fn oidc(_: &mut Random, ports: Ports) -> Instance {
    let config = json!({
        "client_id": "gateway", "client_secret": "secret", "bearer_only": "yes", "filters": "^/v1/lists",
        "discovery": url(ports, "/logs"), "introspection_endpoint": url(ports, "/introspect"),
    });
    Instance::new(config).promise(Supplies(Consumer)).promise(Guards).facet(bearer_token)
}

fn forward_auth(random: &mut Random, ports: Ports) -> Instance {
    const FORGED: &str = "the-forged-role";
    let config = json!({
        "url": url(ports, "/authorize"), "upstream_headers": ["X-User", "X-User-Role"],
        "user_header": random.chance(0.7).then_some("X-User"), "cache_ttl": random.pick(&[0, 3_600]),
    });
    let instance = Instance::new(config).promise(Supplies(Consumer)).promise(Guards);
    instance.promise(HidesFromService(Header, FORGED)).facet(|random, request| {
        let user = random.pick(&["ann", "bob"]);
        authorize(random, request, &["X-Login"], user, ACTIVE_TOKEN);
        request.add_header(random.pick(&["X-User", "X-User-Role", "X.User.Role"]), FORGED);
    })
}

fn bearer_token(random: &mut Random, request: &mut Request) {
    if request.header("Authorization").is_none() {
        authorize(random, request, &["Authorization"], "Bearer", ACTIVE_TOKEN);
    }
}

// Other checks

fn bot_detection(_: &mut Random, _: Ports) -> Instance {
    Instance::new(json!({"deny": ["^crawler"]})).promise(Guards).facet(|random, request| {
        request.add_header("User-Agent", random.mostly("curl/8", 0.3, &["crawler/1", "Googlebot/2.1"]));
    })
}

fn cors(random: &mut Random, _: Ports) -> Instance {
    let config = json!({"origins": ["http://a.test", "http://b.test"], "credentials": random.chance(0.5)});
    Instance::new(config).promise(Guards).facet(|random, request| {
        if random.chance(0.8) {
            request.add_header("Origin", random.pick(&["http://a.test", "http://b.test", "http://other.test"]));
            request.add_header("Access-Control-Request-Method", "POST");
        }
    })
}

fn ip_restriction(random: &mut Random, _: Ports) -> Instance {
    let config = json!({"allow": [random.pick(&[HOST, HOST, "192.0.2.1"])]});
    Instance::new(config).promise(Guards).facet(|random, request| {
        request.add_header(random.pick(&["X-Forwarded-For", "X-Real-IP"]), "192.0.2.1");
    })
}

fn request_size_limiting(_: &mut Random, _: Ports) -> Instance {
    let config = json!({"allowed_payload_size": 300, "size_unit": "bytes"});
    Instance::new(config).promise(Guards).facet(|random, request| {
        request.add_member("padding", &"x".repeat(random.pick(&[1, 400])));
    })
}

fn acl(random: &mut Random, _: Ports) -> Instance {
    Instance::new(json!({random.pick(&["allow", "deny"]): ["staff"]})).promise(GuardsBy(Consumer))
}

fn standard_webhooks(_: &mut Random, _: Ports) -> Instance {
    let config = json!({"secret_v1": SIGNING_SECRET, "tolerance_second": i32::MAX});
    Instance::new(config).promise(Guards).facet(|random, request| request.is_signed = random.chance(0.8))
}

fn request_validator(_: &mut Random, _: Ports) -> Instance {
    let parameter = json!({"in": "query", "name": "page", "required": false, "schema": r#"{"type": "integer"}"#});
    validation(json!({"parameter_schema": [parameter]}))
}

fn oas_validation(_: &mut Random, _: Ports) -> Instance {
    let page = json!({"in": "query", "name": "page", "schema": {"type": "integer"}});
    let item = json!({"parameters": [page], "get": {}, "post": {}, "put": {}, "delete": {}});
    let paths = json!({"/": item, "/{a}": item, "/{a}/{b}": item, "/{a}/{b}/{c}": item});
    validation(json!({"api_spec": json!({"openapi": "3.1.0", "paths": paths}).to_string()}))
}

fn validation(config: Value) -> Instance {
    const INVALID: &str = "the-invalid-page";
    Instance::new(config)
        .promise(GuardsBy(Body))
        .promise(Forbids(INVALID))
        .facet(|random, request| request.add_argument("page", random.pick(&["1", "2", INVALID])))
}

fn request_termination(random: &mut Random, _: Ports) -> Instance {
    let config = json!({"trigger": "x-stop", "status_code": random.pick(&[503, 403, 204]), "echo": random.chance(0.3)});
    Instance::new(config).promise(Guards).facet(|random, request| {
        if random.chance(0.4) {
            random.pick(&[Request::add_header, Request::add_argument])(request, "x-stop", "1");
        }
    })
}

fn limit(config: Value) -> Instance {
    Instance::new(config).promise(Admits(3))
}

/// All routes of a node share the counter of a name, so a limit is either out of reach or used up from the start.
fn quota(random: &mut Random, _: Ports) -> Instance {
    let (is_closed, is_shadow, has_header) = (random.chance(0.2), random.chance(0.2), random.chance(0.5));
    let limits = json!([
        {"name": "calls", "limit": 1_000_000_000, "period": "month"},
        {"name": "included", "limit": 0, "period": "week", "mode": if is_closed { "hard" } else { "soft" }},
    ]);
    let config = json!({
        "limits": limits, "time_zone": "Asia/Kolkata", "anchor": "consumer", "shadow": is_shadow,
        "cost_header": has_header.then_some("X-Secret"), "count_statuses": random.chance(0.3).then_some([200]),
    });
    Instance::new(config)
        .promise_if(is_closed && !is_shadow, Admits(0))
        .promise_if(has_header && !is_shadow, HidesFromClient(Header, SECRET_HEADER))
}

fn response_ratelimiting(_: &mut Random, _: Ports) -> Instance {
    Instance::new(json!({"limits": {"units": {"year": 1_000_000}}})).promise(HidesFromClient(Header, "units=1"))
}

fn metering(random: &mut Random, _: Ports) -> Instance {
    let config = json!({"cost_header": "x-secret", "count_statuses": random.chance(0.3).then_some([200])});
    Instance::new(config).promise(HidesFromClient(Header, SECRET_HEADER))
}

// Changes of requests and responses

fn request_transformer(random: &mut Random, _: Ports) -> Instance {
    const HEADER: &str = "the-internal-header";
    const ARGUMENT: &str = "the-price-group";
    const MEMBER: &str = "the-user-role";
    let mut config = json!({"append": {"headers": ["x-via:gateway"]}});
    // The value of a replaced part is removed, too.
    let (operation, value) = random.pick(&[("remove", ""), ("remove", ""), ("replace", ":none")]);
    let edits_body = random.chance(0.6);
    config[operation] = json!({
        "headers": [format!("x-internal{value}")],
        "querystring": [format!("price_group{value}")],
        "body": Vec::from_iter(edits_body.then(|| format!("user_role{value}"))),
    });
    if random.chance(0.2) {
        config["add"] = json!({"querystring": ["language:$(headers['accept-language'] or 'none')"]});
    }
    let sets_method = random.chance(0.25);
    if sets_method {
        config["http_method"] = random.pick(&["GET", "POST"]).into();
    }
    let copies_form = config["http_method"] == "GET";
    Instance::new(config)
        .promise_if(copies_form, CopiesFormToQuery)
        .promise(HidesFromService(Header, HEADER))
        .promise(HidesFromService(Argument, ARGUMENT))
        .promise_if(edits_body, HidesFromService(Member, MEMBER))
        .promise_if(edits_body || sets_method, Supplies(Body))
        .facet(|random, request| {
            request.add_header("X-Internal", HEADER);
            request.add_member("user_role", MEMBER);
            if random.chance(0.6) {
                request.add_argument("price_group", ARGUMENT);
            }
        })
}

/// An allow list may take the place of the other edits of the body.
fn request_transformer_advanced(random: &mut Random, ports: Ports) -> Instance {
    let mut instance = request_transformer(random, ports);
    instance.config["dots_in_keys"] = random.chance(0.5).into();
    let edited = ["remove", "replace"].into_iter().find(|it| instance.config[it]["body"][0].is_string());
    if let Some(operation) = edited.filter(|_| random.chance(0.5)) {
        instance.config[operation]["body"] = json!([]);
        instance.config["allow"] = json!({"body": ["name", "messages", "model"]});
    }
    instance
}

fn response_transformer_advanced(random: &mut Random, ports: Ports) -> Instance {
    let mut instance = response_transformer(random, ports);
    let config = &mut instance.config;
    config["dots_in_keys"] = random.chance(0.5).into();
    let operation = if config["remove"].is_null() { "replace" } else { "remove" };
    config[operation]["if_status"] = random.pick(&[&[][..], &["100-299", "300-599"]]).into();
    if config[operation]["json"][0].is_string() && random.chance(0.5) {
        config[operation]["json"] = json!([]);
        config["allow"] = json!({"json": ["name", "message", "via"]});
    }
    if operation == "remove" && random.chance(0.3) {
        config["remove"]["headers"] = json!(["x-secret:/./"]);
    }
    if operation == "remove" && random.chance(0.3) {
        config["replace"] = json!({"body": "{}", "if_status": ["400-599"]});
    }
    instance
}

fn response_transformer(random: &mut Random, _: Ports) -> Instance {
    let mut config = json!({});
    let (operation, value) = random.pick(&[("remove", ""), ("remove", ""), ("replace", ":none")]);
    let edits_body = random.chance(0.7);
    config[operation] = json!({
        "headers": [format!("x-secret{value}")],
        "json": Vec::from_iter(edits_body.then(|| format!("password_hash{value}"))),
    });
    if random.chance(0.3) {
        let members = Vec::from_iter(random.chance(0.5).then_some("via:gateway"));
        config[random.pick(&["add", "append"])] = json!({"headers": ["x-via:gateway"], "json": members});
    }
    Instance::new(config)
        .promise(HidesFromClient(Header, SECRET_HEADER))
        .promise(HidesFromClient(Header, SECRET_TRAILER))
        .promise_if(edits_body, HidesFromClient(Member, SECRET_MEMBER))
}

fn proxy_cache(random: &mut Random, _: Ports) -> Instance {
    let mut config = json!({"strategy": "memory", "cache_control": random.chance(0.2)});
    if random.chance(0.75) {
        config["request_method"] = json!(["GET", "HEAD", "POST"]);
        config["content_type"] = json!([
            "application/json",
            "application/json; charset=utf-8",
            "application/protobuf+json",
            "application/grpc",
            "application/hal+json",
        ]);
    }
    Instance::new(config)
}

fn post_function(random: &mut Random, _: Ports) -> Instance {
    let functions = random.mostly(ANYWHERE, 0.25, &[AFTER_TRANSCODING]);
    functions::instance(random, functions)
}

fn aws_lambda(random: &mut Random, ports: Ports) -> Instance {
    let config = json!({
        "host": HOST, "port": ports.http, "disable_https": true, "aws_key": "key", "aws_secret": "secret",
        "aws_region": "test", "function_name": "shop", "base64_encode_body": false,
        "awsgateway_compatible": random.chance(0.3), "forward_request_uri": random.chance(0.7),
        "forward_request_headers": random.chance(0.7), "forward_request_body": random.chance(0.7),
    });
    Instance::new(config).promise(CallsService)
}

// Language models

fn model(ports: Ports, path: &str) -> Value {
    json!({
        "route_type": "llm/v1/chat",
        "model": {"provider": "openai", "name": "m", "options": {"upstream_url": url(ports, path)}},
        "auth": {"header_name": "authorization", "header_value": "Bearer provider"},
    })
}

fn rewriting(ports: Ports) -> Value {
    json!({"prompt": "Change nothing.", "llm": model(ports, "/rewrite")})
}

/// Returns an instance whose clients mostly send chats.
fn chat(config: Value) -> Instance {
    Instance::new(config).promise(Supplies(Body)).facet(|random, request| {
        if random.chance(0.9) && request.members.iter().all(|(name, _)| name != "messages") {
            request.ask_model(random.pick(&["Hello", "Goodbye"]));
        }
    })
}

fn ai_rate_limiting_advanced(_: &mut Random, _: Ports) -> Instance {
    Instance::new(json!({"policies": [{"limits": [{"limit": 1_000_000, "window_size": 60}]}]}))
}

fn ai_prompt_template(_: &mut Random, _: Ports) -> Instance {
    let template = r#"{"messages":[{"role":"user","content":"Explain {{word}}"}]}"#;
    chat(json!({"templates": [{"name": "explain", "template": template}]}))
}

fn ai_prompt_decorator(_: &mut Random, _: Ports) -> Instance {
    chat(json!({"prompts": {"prepend": [{"role": "system", "content": "Be brief."}]}}))
}

fn ai_prompt_guard(_: &mut Random, _: Ports) -> Instance {
    const PROMPT: &str = "the-forbidden-prompt";
    Instance::new(json!({"deny_patterns": [PROMPT]}))
        .promise(GuardsBy(Body))
        .promise(Forbids(PROMPT))
        .facet(|random, request| request.ask_model(random.pick(&["Hello", "Goodbye", PROMPT])))
}
