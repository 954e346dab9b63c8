//! A login whose condition is false still hides and redacts its credentials, and answers its own requests.

use std::fs;
use std::sync::{Arc, Mutex};
use std::time::UNIX_EPOCH;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};
use crate::harness::process::Node;
use crate::harness::requests::{get, send};
use crate::harness::time_limits::until;
use crate::plugins::conditions::Gateway;
use crate::scenario::client::Response;

/// Both are true only for `/admin`. Each request decides the first, and the route decides the second.
const CONDITIONS: [&str; 2] = ["http.path == '/admin'", "route.name == 'admin'"];
const ANN: (&str, &str) = ("Authorization", "Basic YW5uOnB3LWFubg==");

fn gateway() -> Gateway {
    let gateway = Gateway::start();
    gateway.route("admin", &["/admin"]);
    gateway
}

fn ldap(scheme: &str) -> Value {
    json!({"ldap_host": "127.0.0.1", "ldap_port": 1, "base_dn": "dc=test", "attribute": "cn", "header_type": scheme})
}

fn oauth2() -> Value {
    json!({"enable_client_credentials": true, "global_credentials": true, "accept_http_if_already_terminated": true})
}

fn unsigned_jwt(issuer: &str) -> String {
    let parts = [json!({"alg": "EdDSA"}), json!({"iss": issuer}), json!(0)];
    parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".")
}

fn with(mut config: Value, field: &str, value: impl Into<Value>) -> Value {
    config[field] = value.into();
    config
}

#[test]
fn each_login_hides_its_credentials_if_its_config_says_so() {
    let gateway = gateway();
    let openid = json!({"issuer": gateway.backend.url()});
    let bearer = format!("Bearer {}", unsigned_jwt(&gateway.backend.url()));
    let logins = [
        ("key-auth", json!({"key_names": ["X-Own", "own"]}), ("X-Own", "the-key-of-ann"), "own"),
        ("key-auth", json!({"key_names": ["X-Own"]}), ("X-Own", "revoked"), ""),
        ("key-auth", json!({"key_names": ["Authorization"]}), ("Authorization", "Bearer the-key-of-ann"), ""),
        ("basic-auth", json!({}), ANN, ""),
        ("hmac-auth", json!({}), ("Authorization", "hmac username=\"ann\""), ""),
        ("ldap-auth", ldap("ldap"), ("Proxy-Authorization", "ldap YW5uOnB3"), ""),
        ("oauth2", oauth2(), ("Authorization", "Bearer the-token-of-ann"), "access_token"),
        ("openid-connect", openid.clone(), ("Authorization", &bearer), ""),
        ("openid-connect", with(openid, "bearer_token_header_name", "X-Own"), ("X-Own", "opaque"), ""),
    ];
    for name in gateway.node.read("/plugins/enabled")["enabled_plugins"].as_array().unwrap() {
        let schema = gateway.node.read(&format!("/schemas/plugins/{}", name.as_str().unwrap())).to_string();
        assert_eq!(schema.contains("\"hide_credentials\":"), logins.iter().any(|login| name == login.0), "{name}");
    }

    for (name, config, header, argument) in logins {
        let target =
            if argument.is_empty() { "/open?a=1".to_owned() } else { format!("/open?a=1&{argument}=in-query") };
        for (condition, hides) in CONDITIONS.into_iter().flat_map(|it| [(it, true), (it, false)]) {
            gateway.plugin("", name, condition, with(config.clone(), "hide_credentials", hides));
            let head = get(gateway.node.proxy, &target, &[header]).text();
            assert!(head.starts_with("GET /open?a=1"), "{name}: {head}");
            assert_eq!(head.contains(header.1), !hides, "{name}, {condition}: {head}");
            assert_eq!(head.contains("in-query"), !hides && !argument.is_empty(), "{name}, {condition}: {head}");
            gateway.delete(&format!("/plugins/{name}"));
        }
    }
}

#[test]
fn credentials_for_the_app_or_for_a_later_login_stay() {
    let gateway = gateway();
    let hiding = |name, config| gateway.plugin("", name, CONDITIONS[0], with(config, "hide_credentials", true));
    hiding("key-auth", json!({"key_names": ["Authorization"]}));
    hiding("oauth2", oauth2());
    let head = get(gateway.node.proxy, "/hook?a=%7e&b", &[("Authorization", "Bearer of-the-app")]).text();
    assert!(head.starts_with("GET /hook?a=%7e&b ") && head.contains("of-the-app"), "{head}");

    hiding("ldap-auth", ldap("basic"));
    gateway.plugin("", "basic-auth", "http.path == '/staff'", json!({}));
    assert!(get(gateway.node.proxy, "/staff", &[ANN]).text().contains("X-Consumer-Username: ann"));
    assert!(!get(gateway.node.proxy, "/open", &[ANN]).text().contains(ANN.1));
}

#[test]
fn openid_connect_leaves_the_sessions_tokens_and_bodies_of_the_app() {
    let app = Backend::answering(|request| response(200, "", &format!("{}{}", request.head, request.text())));
    let gateway = gateway();
    gateway.node.admin_ok("POST", "/services", &json!({"name": "shop", "url": app.url()}));
    gateway.node.admin_ok("POST", "/services/shop/routes", &json!({"paths": ["/shop"]}));
    let config = json!({"issuer": app.url(), "client_id": ["a"], "client_secret": ["b"]});
    gateway.plugin("", "openid-connect", CONDITIONS[0], config);

    let body = format!(r#"{{"event": "installed", "access_token": "{}"}}"#, unsigned_jwt(&app.url()));
    let of_others = format!("Bearer {}", unsigned_jwt("https://other.test"));
    for authorization in ["Bearer opaque", &of_others, ANN.1] {
        let headers =
            [("Authorization", authorization), ("Cookie", "session=of-the-app"), ("Content-Type", "application/json")];
        let received = send(gateway.node.proxy, "POST", "/shop/hook?access_token=theirs", &headers, &body).text();
        for part in [authorization, "session=of-the-app", "?access_token=theirs", &body] {
            assert!(received.contains(part), "{part}: {received}");
        }
    }
}

#[test]
fn logs_redact_the_configured_names_of_each_login() {
    let mut node = Node::new([("database", "embedded")]);
    let [access_log, plugin_log] = ["access.log", "plugin.log"].map(|name| node.prefix().join(name));
    node.change_setting("proxy_access_log", access_log.to_str().unwrap());
    let gateway = Gateway::on(node);
    gateway.route("admin", &["/admin"]);
    gateway.plugin("", "file-log", "true", json!({"path": plugin_log}));
    // The node keeps refused requests for `tail --failures`.
    gateway.plugin("", "request-termination", "true", json!({}));
    let openid = json!({
        "issuer": gateway.backend.url(), "client_id": ["a"], "client_secret": ["b"], "hide_credentials": false,
        "bearer_token_header_name": "X-Own", "bearer_token_cookie_name": "own", "refresh_token_param_name": "own",
    });
    let jwt = json!({"header_names": ["x-own"], "uri_param_names": ["own"], "cookie_names": ["own"]});

    let mut count = 0;
    for (name, config, query, cookie) in [
        ("key-auth", json!({"key_names": ["x_own", "own"]}), "?%6fwn=hush", ""),
        ("jwt", jwt, "?own=hush", "; own=hush"),
        ("oauth2", with(oauth2(), "auth_header_name", "X-Own"), "?access_token=hush", ""),
        ("openid-connect", openid, "?own=hush", "; own=hush"),
    ] {
        for condition in CONDITIONS {
            gateway.plugin("", name, condition, config.clone());
            for path in ["/open", "/admin"] {
                let headers = [("X-Own", "hush"), ("Cookie", &format!("theme=dark{cookie}"))];
                assert!(get(gateway.node.proxy, &format!("{path}{query}"), &headers).status >= 400);
                count += 1;
            }
            gateway.delete(&format!("/plugins/{name}"));
        }
    }

    for file in [&access_log, &plugin_log] {
        let log = || fs::read_to_string(file).unwrap_or_default();
        until("a request is not logged", || log().lines().count() == count);
        assert!(!log().contains("hush"), "{}", log());
    }
    assert_eq!(fs::read_to_string(plugin_log).unwrap().matches("theme=dark").count(), count);
    let failures = gateway.node.read("/cluster/failures").to_string();
    assert!(failures.contains("/open?") && !failures.contains("hush"), "{failures}");
}

#[test]
fn a_browser_logs_in_and_out_on_exempt_paths() {
    let nonce = Arc::<Mutex<String>>::default();
    let provider = provider(Arc::clone(&nonce));
    let openid = json!({
        "issuer": provider.url(), "client_id": ["a"], "client_secret": ["b"], "session_secret": "secret",
        "auth_methods": ["authorization_code", "session"], "redirect_uri": ["http://app.test/callback"],
        "login_action": "redirect", "logout_uri_suffix": "/logout",
    });
    let oidc = json!({
        "discovery": format!("{}/.well-known/openid-configuration", provider.url()), "client_id": "a", "client_secret": "b",
        "redirect_uri": "/callback",
    });
    let gateway = gateway();
    let proxy = gateway.node.proxy;
    for (name, config) in [("openid-connect", openid), ("oidc", oidc)] {
        for condition in CONDITIONS {
            gateway.plugin("", name, condition, config.clone());
            let begun = get(proxy, "/admin", &[]);
            let location = begun.header("location").unwrap_or_else(|| panic!("{}", gateway.node.log()));
            let state = location.split('&').find(|it| it.starts_with("state=")).unwrap();
            *nonce.lock().unwrap() = location.split('&').find_map(|it| it.strip_prefix("nonce=")).unwrap().to_owned();
            let browser = cookie(&begun);
            let visit = |target: &str| get(proxy, target, &[("Cookie", &browser)]);
            for target in ["/callback?code=1&state=of-the-app".to_owned(), format!("/open?code=1&{state}")] {
                assert!(visit(&target).text().starts_with(&format!("GET {target} ")), "{name}: {target}");
            }

            let returned = visit(&format!("/callback?code=1&{state}"));
            assert_eq!(returned.header("location"), Some("/admin"), "{name}, {condition}: {}", gateway.node.log());
            let session = cookie(&returned);
            assert_eq!(get(proxy, "/admin", &[("Cookie", &session)]).status, 200);
            assert!(!get(proxy, "/open", &[("Cookie", &session)]).text().contains(&session));

            assert!(send(proxy, "POST", "/logout", &[], "").text().starts_with("POST /logout "), "{name}");
            let ended = send(proxy, "POST", "/logout", &[("Cookie", &session)], "");
            assert!(ended.header("set-cookie").is_some() && !ended.text().contains("POST"), "{name}, {condition}");
            assert_eq!(get(proxy, "/admin", &[("Cookie", &session)]).status, 302, "{name}, {condition}");
            gateway.delete(&format!("/plugins/{name}"));
        }
    }
}

#[test]
fn a_session_ends_on_an_exempt_path() {
    let gateway = gateway();
    let proxy = gateway.node.proxy;
    gateway.plugin("", "basic-auth", "http.path == '/admin' && consumer.id == null", json!({}));
    for condition in CONDITIONS {
        gateway.plugin("", "session", condition, json!({"secret": "secret"}));
        let session = cookie(&get(proxy, "/admin", &[ANN]));
        let visit = |method, target| send(proxy, method, target, &[("Cookie", &session)], "");
        assert!(!visit("POST", "/open").text().contains("X-Consumer"));
        assert_eq!(visit("GET", "/admin").status, 200);

        assert!(visit("POST", "/open?session_logout").header("set-cookie").is_some(), "{condition}");
        assert_eq!(visit("GET", "/admin").status, 401, "{condition}");
        gateway.delete("/plugins/session");
    }
}

#[test]
fn oauth2_issues_tokens_on_an_exempt_path() {
    let gateway = Gateway::on(Node::new([("database", "embedded"), ("trusted_ips", "127.0.0.1")]));
    gateway.route("admin", &["/admin"]);
    let client = json!({"name": "shop", "client_id": "shop", "client_secret": "secret"});
    gateway.node.admin_ok("POST", "/consumers/bob/oauth2", &client);
    let headers = [("X-Forwarded-Proto", "https"), ("Content-Type", "application/x-www-form-urlencoded")];
    let form = "grant_type=client_credentials&client_id=shop&client_secret=secret";
    for condition in CONDITIONS {
        gateway.plugin("", "oauth2", condition, oauth2());
        let issued = send(gateway.node.proxy, "POST", "/oauth2/token", &headers, form).text();
        assert!(issued.contains("\"access_token\""), "{condition}: {issued}");
        gateway.delete("/plugins/oauth2");
    }
}

/// Returns a provider with one response for all endpoints. Its ID tokens are for the client `a`, and have this nonce.
fn provider(nonce: Arc<Mutex<String>>) -> Backend {
    let key = Ed25519KeyPair::generate().unwrap();
    Backend::answering(move |request| {
        let url = format!("http://{}", request.server);
        let now_s = UNIX_EPOCH.elapsed().unwrap().as_secs();
        let nonce = nonce.lock().unwrap().clone();
        let claims = json!({"iss": url, "aud": "a", "sub": "ann", "iat": now_s, "exp": now_s + 3600, "nonce": nonce});
        let signed =
            [json!({"alg": "EdDSA"}), claims].map(|it| BASE64_URL_SAFE_NO_PAD.encode(it.to_string())).join(".");
        let body = json!({
            "issuer": url, "authorization_endpoint": url, "token_endpoint": url, "userinfo_endpoint": url, "jwks_uri": url,
            "keys": [{"kty": "OKP", "crv": "Ed25519", "x": BASE64_URL_SAFE_NO_PAD.encode(key.public_key())}],
            "id_token": format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes()))),
            "access_token": "opaque", "token_type": "Bearer", "expires_in": 3600, "sub": "ann",
        });
        response(200, "Content-Type: application/json\r\n", &body.to_string())
    })
}

/// Returns the first cookie that a response sets and does not delete.
fn cookie(response: &Response) -> String {
    // The client of the tests joins repeated headers with commas.
    let parts = response.header("set-cookie").unwrap().split(", ").filter_map(|part| part.split(';').next());
    let mut cookies = parts.filter(|part| part.split_once('=').is_some_and(|(_, value)| !value.is_empty()));
    cookies.next().unwrap().to_owned()
}
