//! No log, metric, trace, report or page of the console shows a secret, whatever fails.
//!
//! Every secret has a marker, and the secret fields follow from the declarations. A new plugin or kind with a secret
//! fails these tests until `declared` has a document for it.

mod bearer_keys;
mod declared;
mod free_texts;
mod gateway;
mod hashed_keys;
mod named_keys;
mod references;

use std::net::SocketAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use regex::Regex;
use serde_json::{Value, json};
use tidegate::entity::Kind;
use tidegate::settings::table::PROPERTIES;
use tidegate_plugins::bundled;

use crate::harness::backend::Backend;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, free_address, settings_of};
use crate::harness::requests::send;
use crate::harness::time_limits::WAIT_MAX;
use crate::secrets::declared::{MARKER, entity, has_secret, plugin_config, plugin_secret, secret, with_secrets};
use crate::secrets::gateway::{Gateway, Outputs, server};

/// Id of the consumer and of the OAuth 2 client.
const OWNER: &str = "00000000-0000-4000-8000-000000000001";
/// An API key that looks like an id.
const UUID_KEY: &str = "5ec2e75e-c2e7-45ec-a2e7-5ec2e75ec2e7";

#[test]
fn the_secrets_of_plugins_are_shown_nowhere() {
    let gateway = Gateway::start(vec![("database".to_owned(), "embedded".to_owned())]);
    let (service, refusing) = (Backend::responding_ok(), refusing_server());
    let plugins = bundled::PLUGINS.iter().map(|plugin| plugin.declaration);
    for plugin in plugins.filter(|plugin| plugin.config.fields.iter().any(has_secret)) {
        let cases =
            [("refused", refusing.address, ""), ("away", free_address(), ""), ("broken", refusing.address, "\n\u{1}")];
        for (case, server, damage) in cases {
            let route = format!("{}-{case}", plugin.name);
            let base = plugin_config(plugin.name, server).unwrap_or_else(|| panic!("add a config for {}", plugin.name));
            let text = |name: &str| json!(plugin_secret(plugin.name, name, server) + damage);
            let mut body = json!({"name": plugin.name, "config": with_secrets(plugin.config.fields, &base, &text)});
            gateway.add_route(&route, &service.url());
            if plugin.scopes.contains(&"route") {
                body["route"] = json!({"name": route});
            }
            let path = format!("/plugins/{}", if body["route"].is_null() { plugin.name } else { &route });
            let written = gateway.admin("PUT", &path, &body);
            assert!(written.status == 200 || !damage.is_empty(), "{route}: {}", written.text());
            assert!(gateway.admin("POST", "/plugins", &body).status >= 400, "{route} exists twice");

            gateway.inspect(&format!("/debug/match?url=/{route}"));
            gateway.inspect(&format!("/console/explain?url=/{route}"));
            if plugin.name != "azure-functions" {
                call_with_wrong_credentials(&gateway, &route);
            }
            if plugin.name == "acme" && case == "refused" {
                let ordered = gateway.admin("POST", "/acme", &json!({"host": "a.test"}));
                assert_eq!(ordered.status, 500, "{}", ordered.text());
                gateway.outputs.add("/acme", ordered.body);
                gateway.inspect("/acme/names");
            }
            // A global plugin would affect the routes of the others.
            if written.status == 200 && !plugin.scopes.contains(&"route") {
                gateway.inspect(&format!("/console/config{path}"));
                gateway.inspect(&format!("/console/config{path}/edit"));
                gateway.admin("DELETE", &path, &Value::Null);
            }
        }
    }
    gateway.node.wait_for_log("returned status code 401");
    gateway.node.wait_for_log("response error: 401");
    gateway.node.wait_for_log("cannot serve plugins");
    gateway.inspect_all();
    gateway.finish().assert_no_secret(&[]);
}

#[test]
fn credentials_are_shown_nowhere() {
    let database = Server::shared().create_database();
    let gateway = Gateway::start(settings_of(&database));
    let private_key = create_credentials(&gateway);
    use_credentials_at_the_proxy(&gateway);
    use_credentials_in_the_console(&gateway);
    gateway.inspect_all();
    let deleted = use_credentials_in_admin_paths(&gateway);
    gateway.inspect("/console/audit");
    let audit = gateway.inspect("/audit?size=1000");
    let outputs = gateway.finish();
    outputs.assert_no_secret(&[UUID_KEY, private_key.lines().nth(2).unwrap()]);

    let audit: Value = serde_json::from_str(&audit).unwrap();
    let has = |method: &str, name: &str, value: &Value| {
        audit["data"].as_array().unwrap().iter().any(|entry| entry["method"] == method && entry[name] == *value)
    };
    assert!(has("PUT", "path", &json!("/consumers/ann/key-auth/REDACTED")), "{audit}");
    assert!(deleted.len() >= 3 && deleted.iter().all(|id| has("DELETE", "id", id)), "{deleted:?} in {audit}");
}

#[test]
fn secret_settings_are_shown_nowhere() {
    let (outputs, away) = (Outputs::default(), free_address());
    let run = |place: &str, words: &str, settings: &[(&str, &str)]| {
        let port = away.port().to_string();
        let defaults = [("log_level", "debug"), ("pg_port", &port)];
        let output = Node::new(defaults.iter().chain(settings).copied()).command(words).output().unwrap();
        outputs.add(place, [output.stdout, output.stderr].concat());
        output.status.success()
    };
    for name in PROPERTIES.iter().filter(|property| property.secret).map(|property| property.name) {
        let text = secret(name);
        // The path of a key is no secret.
        let key = format!("-----BEGIN PRIVATE KEY-----\n{text}\n-----END PRIVATE KEY-----");
        let urls = [format!("postgres://u:{text}@{away}/d?x=y"), format!("postgres://u:{text}/{text}@{away}:x")];
        for value in if name.ends_with("_key") { vec![&key] } else { vec![&text, &urls[0], &urls[1]] } {
            let database = if name.starts_with("decl") { "off" } else { "postgres" };
            let certificate = name.strip_suffix("_key").map(|name| (name, "missing.crt"));
            let settings: Vec<_> = [("database", database), (name, value)].into_iter().chain(certificate).collect();
            run(name, "check", &settings);
        }
    }

    let key = json!({"key": secret("declared")});
    let consumer = |name: &str, key: &Value| json!({"username": name, "keyauth_credentials": [key]});
    let file = |consumers: Value| json!({"_format_version": "3.0", "consumers": consumers}).to_string();
    for text in [
        file(json!([consumer("ann", &key), consumer("bob", &key)])),
        file(json!([consumer("ann", &json!({"key": key["key"], "ttl": "x"}))])),
        file(json!([consumer("ann", &key)])).replace("}]", "]"),
        format!("_format_version: '3.0'\nkeyauth_credentials:\n- key: {MARKER}\n  consumer: nobody\n"),
        format!("_format_version: '3.0'\nkeyauth_credentials:\n- key: {MARKER}: x\n"),
    ] {
        let settings = [("database", "off"), ("declarative_config_string", &text)];
        assert!(!run("start with an invalid configuration", "start", &settings), "{text}");
    }

    let refusing = Server::shared().database("missing").url().replacen('@', &format!("-unknown:{MARKER}@"), 1);
    for url in [format!("postgres://u:{MARKER}@{away}/d"), refusing] {
        let mut node = Node::new([("log_level", "debug"), ("database", "postgres"), ("database_url", &url)]);
        node.start();
        node.wait_for_log("database");
        node.wait_for("the Admin API is closed", WAIT_MAX, |node| node.get(node.admin, "/").is_ok());
        outputs.add("write", node.admin("POST", "/consumers", &json!({"username": "ann"})).unwrap().body);
        for path in ["/", "/status", "/cluster", "/metrics", "/console"] {
            outputs.add(path, node.get(node.admin, path).unwrap().body);
        }
        node.stop(WAIT_MAX);
        outputs.add("error log", node.log());
    }
    outputs.assert_no_secret(&[]);
}

/// Starts a server that refuses all requests but those for the documents of an OpenID provider. Like many error pages,
/// its refusals repeat the request.
fn refusing_server() -> Backend {
    server(|head, _| {
        let host = head.lines().find_map(|line| line.to_lowercase().strip_prefix("host: ").map(str::to_owned));
        let url = format!("http://{}", host.unwrap_or_default());
        let document = json!({
            "issuer": url, "keys": [], "jwks_uri": format!("{url}/.well-known/keys"), "token_endpoint": url,
            "authorization_endpoint": url, "introspection_endpoint": url, "userinfo_endpoint": url,
        });
        let refusal = json!({"error": "invalid_client", "error_description": head, "message": head});
        if head.contains("/.well-known/") { (200, document.to_string()) } else { (401, refusal.to_string()) }
    })
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

fn call_with_wrong_credentials(gateway: &Gateway, route: &str) {
    let chat = json!({"messages": [{"role": "user", "content": "hello"}]}).to_string();
    for authorization in [format!("Bearer {}", secret("bearer")), basic("ann", &secret("wrong"))] {
        let headers =
            [("Authorization", &*authorization), ("apikey", &secret("wrong")), ("Content-Type", "application/json")];
        send(gateway.node.proxy, "POST", &format!("/{route}"), &headers, &chat);
    }
}

/// Creates an entity of each kind that has a secret, and makes writes of it fail. Returns the private key of those that
/// need one.
fn create_credentials(gateway: &Gateway) -> String {
    let pem = |name: &str| {
        let mut files = std::fs::read_dir(gateway.node.prefix().join("ssl")).unwrap().map(|file| file.unwrap().path());
        std::fs::read_to_string(files.find(|file| file.extension().unwrap() == name).unwrap()).unwrap()
    };
    gateway.create("/consumers", &json!({"id": OWNER, "username": "ann"}));
    gateway.create("/key-auths", &json!({"consumer": {"id": OWNER}, "key": UUID_KEY}));
    for kind in Kind::all().iter().filter(|kind| kind.fields.iter().any(has_secret)) {
        let Some(collection) = kind.path.map(|path| format!("/{path}")) else { continue };
        let base = entity(kind.name, OWNER).unwrap_or_else(|| panic!("add an entity of the kind {kind}"));
        let mut body = with_secrets(kind.fields, &base, &|name| json!(secret(name)));
        match kind.name {
            // The key of a JWT credential is the public issuer of its tokens.
            "jwt_secrets" => body["key"] = json!("issuer"),
            "certificates" | "keys" => {
                assert_eq!(gateway.admin("POST", &collection, &body).status, 400);
                let key = json!({"kid": "k", "name": "k", "pem": {"private_key": pem("key")}});
                body = if kind.name == "keys" { key } else { json!({"cert": pem("crt"), "key": pem("key")}) };
            }
            _ => {}
        }
        body["id"] = gateway.create(&collection, &body)["id"].take();
        assert!(gateway.admin("POST", &collection, &body).status >= 400);
        body.as_object_mut().unwrap().remove("id");
        gateway.admin("POST", &collection, &body);
        body["unknown"] = json!(secret("unknown"));
        assert_eq!(gateway.admin("POST", &collection, &body).status, 400);
    }
    pem("key")
}

fn use_credentials_at_the_proxy(gateway: &Gateway) {
    let (service, proxy, away) = (Backend::responding_ok(), gateway.node.proxy, free_address());
    let ldap = json!({"ldap_host": away.ip(), "ldap_port": away.port(), "base_dn": "dc=a", "attribute": "cn"});
    let oauth2 = json!({"enable_client_credentials": true, "global_credentials": true, "accept_http_if_already_terminated": true});
    for (name, config) in [
        ("key-auth", json!({"key_names": ["apikey", "own"]})),
        ("basic-auth", json!({})),
        ("hmac-auth", json!({})),
        ("jwt", json!({})),
        ("ldap-auth", ldap),
        ("oauth2", oauth2),
    ] {
        let route = name.replace('-', "");
        gateway.add_route(&format!("by{route}"), &service.url());
        gateway.create(&format!("/routes/by{route}/plugins"), &json!({"name": name, "config": config}));
        call_with_wrong_credentials(gateway, &format!("by{route}"));
    }
    gateway.add_route("away", &format!("http://{away}"));
    gateway.add_route("admin-api", &format!("http://{}", gateway.node.admin));
    let (key, token, wrong) = (secret("key"), secret("access_token"), secret("wrong"));
    let grant = |secret: &str| {
        format!("/byoauth2/oauth2/token?grant_type=client_credentials&client_id=client&client_secret={secret}")
    };
    let ldap_login = basic("ann", &wrong).replace("Basic", "ldap");
    for (method, target, header, status) in [
        ("GET", "/bykeyauth".to_owned(), ("apikey", &*key), 200),
        ("GET", "/bykeyauth".to_owned(), ("own", &key), 200),
        ("GET", format!("/bykeyauth?a=1&own={key}"), ("a", "1"), 200),
        ("GET", format!("/bykeyauth?apikey={UUID_KEY}"), ("a", "1"), 200),
        ("GET", format!("/bykeyauth?own={UUID_KEY}"), ("apikey", &key), 200),
        ("GET", format!("/bykeyauth?apikey={wrong}"), ("a", "1"), 401),
        ("GET", "/bybasicauth".to_owned(), ("Authorization", &basic("ann", &secret("password"))), 200),
        ("GET", format!("/byjwt?jwt={wrong}"), ("a", "1"), 401),
        ("GET", "/byldapauth".to_owned(), ("Proxy-Authorization", &ldap_login), 500),
        ("GET", "/byoauth2".to_owned(), ("Authorization", &format!("Bearer {token}")), 200),
        ("GET", format!("/byoauth2?access_token={token}"), ("a", "1"), 200),
        ("POST", grant(&secret("client_secret")), ("X-Forwarded-Proto", "https"), 200),
        ("POST", grant(&wrong), ("X-Forwarded-Proto", "https"), 400),
        ("GET", format!("/away?apikey={key}"), ("apikey", &key), 502),
        ("GET", format!("/nowhere?apikey={key}"), ("apikey", &key), 404),
        ("GET", format!("/admin-api/key-auths/{key}"), ("Kong-Admin-Token", &secret("admin_token")), 200),
    ] {
        let response = send(proxy, method, &target, &[header], "");
        assert_eq!(response.status, status, "{target}: {}", response.text());
    }
    gateway.inspect(&format!("/debug/match?url=/bykeyauth&header=apikey:{key}"));
}

/// The responses are not searched: a page repeats what its visitor has typed.
fn use_credentials_in_the_console(gateway: &Gateway) {
    let (key, token) = (secret("key"), secret("admin_token"));
    let referer = format!("http://{}/console/config/key-auths/{key}?q={key}", gateway.console);
    let visit = |address: SocketAddr, method: &str, target: &str, form: &str| {
        send(address, method, target, &[("Kong-Admin-Token", &token), ("Referer", &referer)], form)
    };
    for address in [gateway.console, gateway.node.admin] {
        for target in [
            format!("/console/config/keyauth_credentials/{key}/edit"),
            format!("/console/config/key-auths/{key}/delete"),
            format!("/console/config/oauth2_tokens/{}", secret("access_token")),
            format!("/console/config/key-auths?q={key}"),
            format!("/console/explain?url=%2Fbykeyauth%3Fapikey%3D{key}&header=apikey%3A{key}"),
            format!("/console/sign-in?token={token}&next=%2Fconsole%2Fconfig%2Fkey-auths%2F{key}"),
        ] {
            assert_eq!(visit(address, "GET", &target, "").status, 200, "{target}");
        }
        assert_eq!(visit(address, "POST", "/console/sign-in", &format!("token={}", secret("wrong"))).status, 401);
        assert_eq!(visit(address, "POST", "/console/sign-in", &format!("token={token}")).status, 303);
    }
    let new = "/console/config/key-auths/new";
    let page = visit(gateway.console, "GET", new, "").text();
    let csrf = &Regex::new(r#"name="csrf" value="([^"]*)""#).unwrap().captures(&page).unwrap()[1];
    let typed = secret("typed");
    let form = format!("csrf={csrf}&consumer=ann&key={typed}&_step=save");
    let delete = format!("/console/config/key-auths/{typed}/delete");
    assert_eq!([new, new].map(|target| visit(gateway.console, "POST", target, &form).status), [303, 409]);
    visit(gateway.console, "POST", &delete, &form);
}

/// Reads, changes and finally deletes each entity that can be addressed by its secret. Returns their ids.
fn use_credentials_in_admin_paths(gateway: &Gateway) -> Vec<Value> {
    let mut deleted = Vec::new();
    for kind in Kind::all().iter().filter(|kind| kind.name != "jwt_secrets") {
        let Some(field) = kind.endpoint_key.and_then(|name| kind.field(name)).filter(|field| has_secret(field)) else {
            continue;
        };
        let (key, path, nested) = (secret(field.name), kind.path.unwrap(), kind.nested_path);
        let encoded = format!("%68{}", &key[1..]);
        let change = json!({"ttl": 1000});
        for target in [format!("/{path}/{key}"), format!("/default/{path}/{encoded}/")] {
            assert_eq!(gateway.admin("PATCH", &target, &change).status, 200, "{target}");
            assert_eq!(gateway.admin("PATCH", &target, &json!({"ttl": "x"})).status, 400, "{target}");
            assert_eq!(send(gateway.node.admin, "GET", &target, &[("Kong-Admin-Token", &key)], "").status, 401);
            send(gateway.node.status, "GET", &target, &[], "");
        }
        for target in [
            format!("/{path}/{key}/consumer"),
            format!("/{path}/{key}/unknown/{key}"),
            format!("//{path}//{key}"),
            format!("/{path}%2F{key}"),
            format!("/{}/{key}", path.to_uppercase()),
            format!("/{path}/{UUID_KEY}"),
            format!("/{path}?{}={key}&{key}", field.name),
            format!("/consumers/ann/{nested}/{key}"),
            format!("/consumers/nobody/{nested}/{key}"),
            format!("/oauth2/client/{nested}/{key}"),
            format!("/cache/{}:{key}::::", kind.name),
            format!("/usage?credential={key}&header=apikey:{key}"),
        ] {
            gateway.admin("GET", &target, &Value::Null);
            gateway.admin("PATCH", &target, &json!({"tags": ["a"]}));
        }
        let batch = json!([{"method": "PATCH", "path": format!("/{path}/{key}"), "body": change}]);
        assert_eq!(gateway.admin("POST", "/batch", &batch).status, 200);
        let id = gateway.admin("GET", &format!("/{path}/{key}"), &Value::Null).json().unwrap()["id"].take();
        for key in [&key, UUID_KEY] {
            assert_eq!(gateway.admin("DELETE", &format!("/{path}/{key}"), &Value::Null).status, 204);
        }
        deleted.push(id);
        assert_eq!(gateway.admin("POST", "/batch", &batch).status, 404);
    }
    let put = gateway.admin("PUT", &format!("/consumers/ann/key-auth/{}", secret("put")), &json!({}));
    assert_eq!(put.status, 200);
    deleted
}
