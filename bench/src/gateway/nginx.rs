//! nginx, found in the search path.

use std::path::Path;
use std::process::Command;

use crate::BenchResult;
use crate::gateway::{GatewayOptions, GatewayProgram, on_path, version};
use crate::workload::{KEY, RULES, WorkloadKind, prefix, tenant};

pub fn find() -> Option<GatewayProgram> {
    let program = on_path("nginx")?;
    Some(GatewayProgram { name: "nginx".to_owned(), version: version(&program, "-v"), program, prepare })
}

fn prepare(program: &Path, setup: &GatewayOptions<'_>) -> BenchResult<Command> {
    command(program, setup.folder, &configuration(setup))
}

/// Writes a configuration to `folder`, and returns the command that starts nginx with it.
pub fn command(program: &Path, folder: &Path, configuration: &str) -> BenchResult<Command> {
    let file = folder.join("nginx.conf");
    std::fs::write(&file, configuration)?;
    let mut command = Command::new(program);
    // Some builds have a default group that Debian lacks. nginx ignores the user unless root starts it.
    command.args(["-e", "stderr", "-g", "user root;", "-c"]).arg(file).arg("-p").arg(folder);
    Ok(command)
}

fn configuration(setup: &GatewayOptions<'_>) -> String {
    let GatewayOptions { folder, address, backend, .. } = setup;
    let folder = folder.display();
    let tls = setup.tls.map_or(String::new(), |tls| {
        let (certificate, key) = (tls.certificate.display(), tls.key.display());
        format!(
            "listen {} ssl http2 backlog=16384;\nssl_certificate {certificate};\nssl_certificate_key {key};\n",
            tls.address
        )
    });
    let (map, locations) = if setup.workload.kind == WorkloadKind::Routes { rules() } else { Default::default() };
    let (consumers, check) = if setup.workload.is_limited() { limit() } else { Default::default() };
    let access_log = match setup.workload.kind {
        WorkloadKind::Typical => format!("{folder}/access.log combined buffer=64k"),
        _ => "off".to_owned(),
    };
    // nginx buffers a chunked body with its framing, so the buffer must be larger than the body.
    let body_buffer = match setup.workload.kind {
        WorkloadKind::ChunkedUpload(body_len) => format!("{}k", body_len / 1024 + 64),
        _ => "128k".to_owned(),
    };
    format!(
        "worker_processes 1;
daemon off;
pid {folder}/pid;
error_log {folder}/error.log;
events {{ worker_connections 16384; }}
http {{
  access_log {access_log};
  keepalive_requests 100000000;
  client_body_temp_path {folder}/b; proxy_temp_path {folder}/p; fastcgi_temp_path {folder}/f;
  uwsgi_temp_path {folder}/u; scgi_temp_path {folder}/s;
  client_max_body_size 0;
  client_body_buffer_size {body_buffer};
  proxy_max_temp_file_size 0;
  proxy_http_version 1.1;
  proxy_set_header Connection \"\";
  proxy_set_header X-Real-IP $remote_addr;
  proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
  proxy_set_header X-Forwarded-Proto $scheme;
  upstream backend {{ server {backend}; keepalive 128; keepalive_requests 100000000; }}
  {map}
  {consumers}
  server {{
    listen {address} backlog=16384;
    {tls}
    {check}
    {locations}
    location / {{ proxy_pass http://backend; }}
  }}
}}
"
    )
}

/// Returns a `map` block from keys to consumers with the zone of their limits, and the directives that apply both.
fn limit() -> (String, &'static str) {
    let map = format!("map $http_apikey $consumer {{ default ''; {KEY} bench; }}");
    let check = "if ($consumer = '') { return 401; }\n    limit_req zone=consumers burst=1000000 nodelay;";
    (format!("{map}\n  limit_req_zone $consumer zone=consumers:1m rate=1000000r/s;"), check)
}

/// Returns a `map` block from header values to upstreams, and the `location` blocks.
fn rules() -> (String, String) {
    let tenants: String = (0..RULES / 2).map(|n| format!("    {} backend;\n", tenant(n * 2 + 1))).collect();
    let map = format!("map $http_x_tenant $tenant {{\n    default backend;\n{tenants}  }}\n");
    let mut locations: String =
        (0..RULES / 2).map(|n| format!("location {} {{ proxy_pass http://backend; }}\n", prefix(n * 2))).collect();
    locations.push_str("location /shared- { proxy_pass http://$tenant; }\n");
    (map, locations)
}
