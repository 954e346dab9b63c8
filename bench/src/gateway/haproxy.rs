//! HAProxy, found in the search path.

use std::path::Path;
use std::process::Command;

use crate::BenchResult;
use crate::gateway::{GatewayOptions, GatewayProgram, on_path, version};
use crate::workload::{KEY, RULES, WorkloadKind, prefix, tenant};

pub fn find() -> Option<GatewayProgram> {
    let program = on_path("haproxy")?;
    Some(GatewayProgram { name: "haproxy".to_owned(), version: version(&program, "-v"), program, prepare })
}

fn prepare(program: &Path, setup: &GatewayOptions<'_>) -> BenchResult<Command> {
    let file = setup.folder.join("haproxy.cfg");
    std::fs::write(&file, configuration(setup))?;
    let mut command = Command::new(program);
    command.arg("-db").arg("-f").arg(file);
    Ok(command)
}

fn configuration(setup: &GatewayOptions<'_>) -> String {
    let GatewayOptions { address, backend, .. } = setup;
    let tls = setup.tls.map_or(String::new(), |tls| {
        format!("  bind {} ssl crt {} alpn h2,http/1.1 backlog 16384\n", tls.address, tls.certificate_and_key.display())
    });
    let rules = if setup.workload.kind == WorkloadKind::Routes { rules() } else { String::new() };
    let limit = if setup.workload.is_limited() { limit() } else { String::new() };
    format!(
        "global
  nbthread 1
  maxconn 4000
defaults
  mode http
  timeout connect 5s
  timeout client 60s
  timeout server 60s
  option forwardfor
  http-reuse always
frontend f
  bind {address} backlog 16384
{tls}  http-request set-header X-Forwarded-Proto http
{limit}{rules}  default_backend b
backend b
  server s {backend} pool-max-conn 128
"
    )
}

/// Returns the rules that check the key, and count its requests in a stick table.
fn limit() -> String {
    format!(
        "  stick-table type string size 1k expire 1m store http_req_rate(1m)
  http-request deny deny_status 401 unless {{ req.hdr(apikey) -m str {KEY} }}
  http-request track-sc0 req.hdr(apikey)
  http-request deny deny_status 429 if {{ sc_http_req_rate(0) gt 1000000000 }}
"
    )
}

fn rules() -> String {
    let by_path = (0..RULES / 2).map(|n| format!("  use_backend b if {{ path_beg {} }}\n", prefix(n * 2)));
    let by_header = (0..RULES / 2)
        .map(|n| format!("  use_backend b if {{ path_beg /shared- }} {{ req.hdr(x-tenant) {} }}\n", tenant(n * 2 + 1)));
    by_path.chain(by_header).collect()
}
