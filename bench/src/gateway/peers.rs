//! The commands that run nginx and HAProxy for a workload.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use crate::BenchResult;
use crate::gateway::certificates;
use crate::harness::{nginx, tools};
use crate::workload::{KEY, Workload};

pub struct PeerOptions<'o> {
    pub folder: &'o Path,
    pub address: SocketAddr,
    pub backend: SocketAddr,
    pub workload: Workload,
}

pub fn nginx(&PeerOptions { folder, address, backend, workload }: &PeerOptions<'_>) -> BenchResult<Command> {
    let listen = if workload == Workload::H2 {
        let pem = certificates::create(folder)?;
        format!("listen {address} ssl http2 backlog=16384; ssl_certificate {pem:?}; ssl_certificate_key {pem:?};")
    } else {
        format!("listen {address} backlog=16384;")
    };
    let (consumers, limit) = if workload.is_limited() {
        let consumers = format!(
            "map $http_apikey $consumer {{ default ''; {KEY} bench; }}
             limit_req_zone $consumer zone=consumers:1m rate=1000000r/s;"
        );
        (consumers, "if ($consumer = '') { return 401; } limit_req zone=consumers burst=1000000 nodelay;")
    } else {
        Default::default()
    };
    let access_log = if workload == Workload::Typical { "access.log combined buffer=64k" } else { "off" };

    let http = format!(
        "access_log {access_log};
         keepalive_requests 100000000;
         client_max_body_size 0;
         client_body_buffer_size 128k;
         proxy_max_temp_file_size 0;
         proxy_http_version 1.1;
         proxy_set_header Connection '';
         proxy_set_header X-Real-IP $remote_addr;
         proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
         proxy_set_header X-Forwarded-Proto $scheme;
         upstream backend {{ server {backend}; keepalive 128; keepalive_requests 100000000; }}
         {consumers}
         server {{ {listen} {limit} location / {{ proxy_pass http://backend; }} }}"
    );
    Ok(nginx::command(folder, &http))
}

pub fn haproxy(&PeerOptions { folder, address, backend, workload }: &PeerOptions<'_>) -> BenchResult<Command> {
    let tls = if workload == Workload::H2 {
        format!("ssl crt {:?} alpn h2,http/1.1", certificates::create(folder)?)
    } else {
        String::new()
    };
    let limit = if workload.is_limited() {
        format!(
            "stick-table type string size 1k expire 1m store http_req_rate(1m)
             http-request deny deny_status 401 unless {{ req.hdr(apikey) -m str {KEY} }}
             http-request track-sc0 req.hdr(apikey)
             http-request deny deny_status 429 if {{ sc_http_req_rate(0) gt 1000000000 }}"
        )
    } else {
        String::new()
    };

    let configuration = format!(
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
           bind {address} {tls} backlog 16384
           http-request set-header X-Forwarded-Proto http
           {limit}
           default_backend b
         backend b
           server s {backend} pool-max-conn 128\n"
    );
    let file = folder.join("haproxy.cfg");
    std::fs::write(&file, configuration)?;
    let mut command = Command::new(tools::program("haproxy"));
    command.arg("-db").arg("-f").arg(file);
    Ok(command)
}
