//! Keycloak itself, with the recipe of `docs/access/openid-connect.md`. `tests/run.sh` fetches its distribution.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tidegate_entity::declarative::parse;
use uuid::Uuid;

use crate::counterparts::openid::provider::basic;
use crate::counterparts::openid::visitor::{Visitor, location};
use crate::counterparts::programs::Programs;
use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::manual::blocks;
use crate::harness::process::{Node, free_address};
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::harness::tools;
use crate::lua::plugin_folder::add_route;
use crate::scenario::client::Response;

/// Life of access tokens in seconds. Keycloak keeps the real time, so the test waits for their end.
const TOKEN_LIFE_S: u64 = 15;
const JOB_SECRET: &str = "job+secret/1";

/// A running Keycloak. It ends when this is dropped.
struct Keycloak(Programs);

impl Drop for Keycloak {
    fn drop(&mut self) {
        self.0.terminate();
    }
}

/// Returns a realm that accepts each refresh token once, with a user in 200 groups.
fn realm() -> Value {
    let groups: Vec<_> = (0..200).map(|_| Uuid::new_v4().to_string()).collect();
    let mapper = |kind: &str, config: Value| json!({"name": kind, "protocol": "openid-connect", "protocolMapper": kind, "config": config});
    let mappers = [
        mapper("oidc-audience-mapper", json!({"included.custom.audience": "orders", "access.token.claim": "true"})),
        mapper(
            "oidc-group-membership-mapper",
            json!({"claim.name": "groups", "access.token.claim": "true", "id.token.claim": "true"}),
        ),
    ];
    json!({
        "realm": "shop", "enabled": true, "revokeRefreshToken": true, "accessTokenLifespan": TOKEN_LIFE_S,
        "roles": {"realm": [{"name": "staff"}]},
        "groups": groups.iter().map(|name| json!({"name": name})).collect::<Vec<_>>(),
        "users": [{
            "username": "ann", "enabled": true, "email": "ann@mail.test", "firstName": "Ann", "lastName": "Lee",
            "credentials": [{"type": "password", "value": "right"}], "realmRoles": ["staff"], "groups": groups,
        }],
        "clients": [
            {
                "clientId": "CLIENT_ID", "secret": "SECRET", "redirectUris": ["http://app.test/*"],
                "attributes": {"post.logout.redirect.uris": "+"}, "protocolMappers": mappers,
            },
            {"clientId": "job", "secret": JOB_SECRET, "serviceAccountsEnabled": true},
        ],
    })
}

/// Starts Keycloak.
fn start(address: SocketAddr) -> Keycloak {
    let programs = Programs::with(&["java", "tar"]);
    let archive = Path::new(env!("CARGO_TARGET_TMPDIR")).join("keycloak/keycloak-quarkus-dist.tar.gz");
    if !archive.is_file() {
        tools::missing("the distribution of Keycloak");
    }
    std::os::unix::fs::symlink(archive, programs.path("archive")).unwrap();
    programs.run("tar --extract --gzip --strip-components 1 --file archive", "").unwrap();
    std::fs::create_dir_all(programs.path("data/import")).unwrap();
    programs.write("data/import/shop-realm.json", &realm().to_string());
    // Java's optimizing compiler would take more time than it saves.
    let keycloak = "env JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1 sh bin/kc.sh";
    programs.run(&format!("{keycloak} build --db dev-file"), "").unwrap();
    let listening = format!("--http-enabled true --http-host {} --http-port {}", address.ip(), address.port());
    let line = format!("{keycloak} start --optimized --import-realm --cache local --hostname-strict false {listening}");
    let mut server = Keycloak(programs);
    server.0.serve_within(address, &line, 5 * WAIT_MAX);
    server
}

/// Returns the page's config for Keycloak at this address, with further members.
fn recipe(address: SocketAddr, further: Value) -> Value {
    let page = include_str!("../../../docs/access/openid-connect.md")
        .replace("https://id.example.com", &format!("http://{address}"))
        .replace("https://app.example.com", "http://app.test");
    let block = |heading: &str| {
        let (_, section) = page.split_once(&format!("# {heading}\n")).unwrap();
        parse(blocks(section, "yaml").next().unwrap().as_bytes()).unwrap()
    };
    let blocks = [block("Recipes for providers"), block("Keycloak"), further.as_object().unwrap().clone()];
    Value::Object(blocks.into_iter().flatten().collect())
}

/// Goes through a login in which Keycloak asks for the password. Returns the response to the return.
fn log_in(visitor: &mut Visitor, at_keycloak: &mut Visitor, keycloak: SocketAddr, node: &Node, path: &str) -> Response {
    let page = at_keycloak.get(keycloak, location(&visitor.get(node.proxy, path))).text();
    let action =
        page.split("action=\"").nth(1).and_then(|rest| rest.split('"').next()).expect("a form for the password");
    let returned = at_keycloak.send(keycloak, "POST", &action.replace("&amp;", "&"), "username=ann&password=right");
    visitor.get(node.proxy, location(&returned))
}

#[test]
#[ignore = "suite compatibility: builds and starts Keycloak, and waits until its tokens expire"]
fn keycloak_works_with_its_recipe() {
    let (address, backend) = (free_address(), Backend::responding_ok());
    let _keycloak = start(address);
    let fleet = Fleet::start(3, |_| Vec::new());
    let (nodes, discovery) = (&fleet.nodes, "/realms/shop/.well-known/openid-configuration");
    fleet.until("Keycloak has no realm", |_| Visitor::default().get(address, discovery).status == 200);
    let for_programs = json!({"auth_methods": ["client_credentials"], "audience_required": [], "roles_required": []});
    for (name, further) in [
        ("app", json!({})),
        ("wrong", json!({"client_secret": ["wrong"], "redirect_uri": ["http://app.test/wrong/callback"]})),
        ("jobs", for_programs),
    ] {
        add_route(&nodes[0], name, &backend.url(), &[("openid-connect", recipe(address, further))]);
    }
    fleet.until("the nodes have different configurations", |fleet| fleet.is_converged(3));

    let (mut visitor, mut at_keycloak) = (Visitor::default(), Visitor::default());
    assert_eq!(location(&log_in(&mut visitor, &mut at_keycloak, address, &nodes[0], "/app/page")), "/app/page");
    assert!(visitor.cookies_len() < 450, "{:?}", visitor.0);
    // Keycloak ends its session if it gets a refresh token twice, and the second round would then fail.
    for _ in 0..2 {
        visitor.get_in_parallel(nodes, "/app");
        std::thread::sleep(Duration::from_secs(TOKEN_LIFE_S + 1));
    }
    visitor.get_in_parallel(nodes, "/app");

    let logout = visitor.clone().send(nodes[1].proxy, "POST", "/app/logout", "");
    assert!(nodes.iter().all(|node| visitor.clone().get(node.proxy, "/app").status == 302));
    assert_eq!(location(&at_keycloak.get(address, location(&logout))), "http://app.test/bye");
    let without_session = Visitor::default().send(nodes[2].proxy, "POST", "/app/logout", "");
    assert!(location(&without_session).contains("/openid-connect/logout?client_id=CLIENT_ID"));

    assert_eq!(log_in(&mut Visitor::default(), &mut at_keycloak, address, &nodes[0], "/wrong").status, 500);
    nodes[0].wait_for_log("check client_id, client_secret");
    let statuses = [JOB_SECRET, "job%2Bsecret%2F1", "wrong"]
        .map(|secret| requests::get(nodes[0].proxy, "/jobs", &[("Authorization", &basic("job", secret))]).status);
    assert_eq!(statuses, [200, 200, 401]);
}
