//! The clients for HTTP and Redis that Lua code can require, against nginx and Redis.

use serde_json::{Value, json};

use crate::counterparts::programs::Programs;
use crate::harness::nginx::Nginx;
use crate::harness::process::{Node, free_address};

#[test]
fn lua_clients_work_with_nginx_and_redis() {
    let mut programs = Programs::with(&["redis-server", "openssl"]);
    let [plain, tls, redis] = std::array::from_fn(|_| free_address());
    ["server", "client"].into_iter().for_each(|name| programs.create_certificate(name));
    let files = programs.path("server").display().to_string();
    let server = format!(
        "server {{
            listen {plain}; listen {tls} ssl;
            ssl_certificate {files}.pem; ssl_certificate_key {files}.key; ssl_verify_client optional_no_ca;
            location = /moved {{ return 302 /; }}
            location = /upload {{ proxy_pass http://{plain}/length; }}
            location = /length {{ return 200 $content_length; }}
            location = /compressed {{ gzip on; gzip_types *; gzip_min_length 1; return 200 inflated; }}
            location / {{ return 200 '$connection_requests $ssl_client_s_dn'; }}
        }}"
    );
    let _nginx = Nginx::start(tls, &server);
    programs.serve(redis, &format!("redis-server --bind 127.0.0.1 --port {} --appendonly no", redis.port()));

    let (trusted, certificate, key) =
        (programs.path("server.pem"), programs.read("client.pem"), programs.read("client.key"));
    let node = Node::started([
        ("untrusted_lua", "on".to_owned()),
        ("lua_ssl_trusted_certificate", trusted.display().to_string()),
    ]);
    let arguments = format!("'http://{plain}', 'https://{tls}', {}, [[{certificate}]], [[{key}]]", redis.port());
    let code =
        format!("return kong.response.exit(200, (function(...) {} end)({arguments}))", include_str!("lua_clients.lua"));
    node.admin_ok("POST", "/routes", &json!({"name": "r", "paths": ["/"]}));
    node.admin_ok("POST", "/routes/r/plugins", &json!({"name": "pre-function", "config": {"access": [code]}}));

    let results: Option<Value> = node.get(node.proxy, "/").unwrap().json();
    let expected = json!({
        "pooled": ["1 ", "2 "],
        "continued": "100000",
        "chunked_response": "inflated",
        "chunked_request": "5000",
        "redirected": "1 ",
        "tls": ["1 ", "1 CN=client.test", "2 ", false],
        "redis": ["OK", "a\r\nb", null, [false, "ERR value is not an integer or out of range"]],
        "redis_reuses": 1,
    });
    assert_eq!(results, Some(expected), "{}", node.log());
}
