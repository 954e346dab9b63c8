//! Generates declarative configurations of a given size, and writes them to a node.

use std::net::SocketAddr;
use std::process::Command;

use serde_json::{Value, json};
use tidegate_bench::BenchResult;
use tidegate_bench::gateway::tidegate::WAIT_MAX;
use tidegate_bench::harness::customers;
use tidegate_bench::harness::process::Node;
use tidegate_bench::harness::tools;
use tidegate_bench::workload::KEY;

/// Number of paths that are shared by routes with different headers.
const SHARED_PATHS: usize = 500;

/// What a configuration has besides one consumer, and the routes `plain` and `changed`.
#[derive(Clone, Copy, Default)]
pub struct ConfigurationSize {
    pub routes: usize,
    pub customers: usize,
    /// Whether the service has the plugins key-auth and rate-limiting.
    pub with_plugins: bool,
}

impl ConfigurationSize {
    pub fn routes(routes: usize) -> Self {
        Self { routes, ..Self::default() }
    }

    pub fn customers(customers: usize) -> Self {
        Self { customers, with_plugins: true, ..Self::default() }
    }

    /// `changed_path` is the path of the route `changed`.
    pub fn generate(self, backend: SocketAddr, changed_path: &str) -> Value {
        let mut routes = vec![json!({"name": "plain", "paths": ["/plain"]})];
        routes.extend((0..self.routes).map(route));
        routes.push(json!({"name": "changed", "paths": [changed_path]}));

        let limit = json!({"name": "rate-limiting", "config": {"minute": 1_000_000_000, "policy": "local"}});
        let plugins = if self.with_plugins { json!([{"name": "key-auth"}, limit]) } else { json!([]) };

        let mut consumers = vec![json!({"username": "bench", "keyauth_credentials": [{"key": KEY}]})];
        consumers.extend(customers::generate(self.customers, &[]));
        json!({
            "_format_version": "3.0",
            "services": [{"name": "s", "url": format!("http://{backend}"), "routes": routes, "plugins": plugins}],
            "consumers": consumers,
        })
    }
}

/// Calls the Admin API with curl. `POST /config` responds with all entities, which is more than the tests' client reads.
pub fn write(node: &Node, method: &str, path: &str, body: &Value) -> BenchResult<()> {
    let file = node.prefix().join("body.json");
    std::fs::write(&file, body.to_string())?;
    let output = Command::new(tools::program("curl"))
        .args(["--fail", "--no-progress-meter", "--noproxy", "*", "--max-time", &WAIT_MAX.as_secs().to_string()])
        .args(["--request", method, "--header", "Content-Type: application/json"])
        .args(["--data-binary", &format!("@{}", file.display()), &format!("http://{}{path}", node.admin)])
        .output()?;
    if !output.status.success() {
        return Err(format!("{method} {path}: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(())
}

/// Even routes are distinguished by their path, odd ones by a header.
fn route(number: usize) -> Value {
    let name = format!("r{number}");
    if number.is_multiple_of(2) {
        json!({"name": name, "paths": [format!("/tenant-{number}/api")]})
    } else {
        let path = format!("/shared-{}", number % SHARED_PATHS);
        json!({"name": name, "paths": [path], "headers": {"x-tenant": [format!("t{number}")]}})
    }
}
