//! A login through `forward-auth` and oauth2-proxy, with the commands and the file of the recipe.

use std::process::Command;

use crate::counterparts::openid::provider::{RealProvider, secret_of};
use crate::counterparts::openid::visitor::{Visitor, location};
use crate::counterparts::programs::Programs;
use crate::harness::backend::Backend;
use crate::harness::manual::{blocks, commands_in, read};
use crate::harness::process::{Node, free_address};

const RECIPE: &str = "docs/recipes/forward-auth.md";
/// A rule such as the recipe warns of.
const RULE_FOR_GET: &str = "skip_auth_routes = [\"GET=^/docs\"]\n";

#[test]
fn the_recipe_of_forward_auth_logs_a_user_in_and_out() {
    let node = Node::started([("database", "embedded")]);
    let app = Backend::responding_ok();
    let provider = RealProvider::start(free_address(), &[format!("http://{}/oauth2/callback", node.proxy)]);
    let login = free_address();
    let replacements = [
        ("localhost:8000", node.proxy.to_string()),
        ("localhost:8001", node.admin.to_string()),
        ("localhost:3000", app.address.to_string()),
        ("127.0.0.1:4180", login.to_string()),
        ("https://id.example.com", format!("http://{}", provider.address)),
        ("example.com", "mail.test".to_owned()),
        ("YOUR-CLIENT-ID", "web".to_owned()),
        ("YOUR-CLIENT-SECRET", secret_of("web")),
        ("YOUR-COOKIE-SECRET", "0123456789abcdef".repeat(2)),
    ];
    let recipe = replacements.iter().fold(read(RECIPE), |text, (shown, real)| text.replace(shown, real));
    let block = |language| blocks(&recipe, language).next().unwrap();

    for command in commands_in(RECIPE, &recipe) {
        let output = Command::new("sh").args(["-c", &command]).env_clear().output().unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
    }
    let public_requests = app.request_count();
    let mut programs = Programs::with(&["oauth2-proxy"]);
    programs.write("oauth2-proxy.cfg", &format!("{}{RULE_FOR_GET}", block("toml")));
    programs.serve(login, "oauth2-proxy --config oauth2-proxy.cfg");

    let mut visitor = Visitor::default();
    let mut at_provider = Visitor::default();
    let form = at_provider.get(provider.address, location(&visitor.get(node.proxy, "/headers?a=1")));
    let resumed = at_provider.send(provider.address, "POST", location(&form), "");
    let returned = at_provider.get(provider.address, location(&resumed));
    let logged_in = visitor.get(node.proxy, location(&returned));
    assert_eq!(location(&logged_in), format!("http://{}/headers?a=1", node.proxy), "{}", programs.read("log"));
    assert_eq!(app.request_count(), public_requests);

    assert_eq!(visitor.send(node.proxy, "POST", "/headers", "a=1").text(), "ok", "{}", programs.read("log"));
    let received = app.last_head().to_lowercase();
    for shown in block("text").lines() {
        let line = shown.replace(['"', ','], "").to_lowercase();
        assert!(received.contains(&format!("\n{line}\r")), "{line} is not in {received}");
    }

    visitor.get(node.proxy, "/oauth2/sign_out");
    assert_eq!(visitor.get(node.proxy, "/headers").status, 302);
    assert_eq!(app.request_count(), public_requests + 1);

    for (method, path, status) in
        [("GET", "/anything/articles/1", 200), ("DELETE", "/anything/articles/1", 302), ("DELETE", "/docs/1", 200)]
    {
        assert_eq!(Visitor::default().send(node.proxy, method, path, "").status, status, "{method} {path}");
    }
}
