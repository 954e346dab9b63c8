//! Measures gRPC through a node: CPU time per unary call beside nginx, and the rate of one stream over a long distance.
#![allow(clippy::print_stdout)]

mod peers;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Parser;
use serde_json::json;
use tidegate_bench::gateway::{RunningGateway, free_address, nginx, on_path, tidegate};
use tidegate_bench::{BenchResult, cpu};
use tokio::task::{JoinSet, LocalSet};

use crate::peers::{Client, MESSAGE_BYTES};

/// Numbers of connections, and of simultaneous calls on each.
const LOADS: [(usize, usize); 3] = [(1, 1), (16, 4), (1, 64)];
/// Maximum time until a started gateway responds.
const START_MAX: Duration = Duration::from_secs(30);

/// Measures CPU time per unary gRPC call beside nginx's grpc_pass, and the rate of one stream over a long distance.
#[derive(Parser)]
struct Options {
    /// The tidegate program [default: the one in the folder of this program]
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Rounds of one second for each load; 0 skips the unary calls
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Megabytes of each long stream; 0 skips them
    #[arg(long, default_value_t = 400)]
    megabytes: usize,
    /// Round trip of the long streams in milliseconds
    #[arg(long, default_value_t = 150)]
    round_trip_ms: u64,
}

fn main() -> BenchResult<()> {
    let options = Options::parse();
    let program = tidegate::program(options.binary.clone())?;
    cpu::pin_to(1)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        let server = peers::server().await?;
        if options.rounds > 0 {
            unary_calls(&program, server, options.rounds).await?;
        }
        if options.megabytes > 0 {
            long_streams(&program, server, &options).await?;
        }
        Ok(())
    })
}

/// Loads both gateways at the same time and on the same core, so that other work on the machine slows both alike.
async fn unary_calls(program: &Path, server: SocketAddr, rounds: usize) -> BenchResult<()> {
    let (ours, nginx) = (start_tidegate(program, server).await?, start_nginx(server).await?);
    println!("| connections | calls on each | tidegate, µs | nginx, µs | ratio |\n|---|---|---|---|---|");
    for load in LOADS {
        let mut results = Vec::new();
        for _ in 0..rounds {
            results.push(tokio::try_join!(cpu_us_per_call(&ours, load), cpu_us_per_call(&nginx, load))?);
        }
        results.sort_by(|one, other| (one.0 / one.1).total_cmp(&(other.0 / other.1)));
        let [low, ratio, high] = [0, rounds / 2, rounds - 1].map(|at| results[at].0 / results[at].1);
        let ((connections, calls), (ours_us, nginx_us)) = (load, results[rounds / 2]);
        println!("| {connections} | {calls} | {ours_us:.1} | {nginx_us:.1} | {ratio:.2} ({low:.2} to {high:.2}) |");
    }
    Ok(())
}

async fn cpu_us_per_call(gateway: &RunningGateway, (connections, calls): (usize, usize)) -> BenchResult<f64> {
    let (mut callers, cpu_us, until) = (JoinSet::new(), gateway.cpu_us(), Instant::now() + Duration::from_secs(1));
    for _ in 0..connections {
        for client in vec![Client::connect(gateway.address).await?; calls] {
            callers.spawn_local(async move {
                let mut count = 0_u32;
                while Instant::now() < until {
                    client.call(MESSAGE_BYTES, MESSAGE_BYTES).await?;
                    count += 1;
                }
                BenchResult::Ok(count)
            });
        }
    }
    let count = callers.join_all().await.into_iter().sum::<BenchResult<u32>>()?;
    Ok((gateway.cpu_us() - cpu_us) / f64::from(count))
}

/// Times whole calls on a new node, so that the rates include the growth of the windows.
async fn long_streams(program: &Path, server: SocketAddr, options: &Options) -> BenchResult<()> {
    let (round_trip, bytes) = (Duration::from_millis(options.round_trip_ms), options.megabytes * 1_000_000);
    println!("\n| {} ms between | download, Mbit/s | upload, Mbit/s |\n|---|---|---|", options.round_trip_ms);
    for (place, is_server_far) in [("node and server", true), ("client and node", false)] {
        let gateway =
            start_tidegate(program, if is_server_far { peers::relay(server, round_trip).await? } else { server })
                .await?;
        let address = if is_server_far { gateway.address } else { peers::relay(gateway.address, round_trip).await? };
        print!("| {place} |");
        for (request_bytes, response_bytes) in [(MESSAGE_BYTES, bytes), (bytes, MESSAGE_BYTES)] {
            let (client, start) = (Client::connect(address).await?, Instant::now());
            client.call(request_bytes, response_bytes).await?;
            print!(" {:.0} |", bytes as f64 * 8e-6 / start.elapsed().as_secs_f64());
        }
        println!();
    }
    Ok(())
}

async fn start_tidegate(program: &Path, server: SocketAddr) -> BenchResult<RunningGateway> {
    let (folder, address) = (tempfile::tempdir()?, free_address()?);
    let service = json!({"url": format!("grpc://{server}"), "routes": [{"protocols": ["grpc"], "paths": ["/"]}]});
    let configuration = json!({"_format_version": "3.0", "services": [service]}).to_string();
    let mut command = tidegate::node(program, folder.path(), address, None, &configuration)?;
    command.env("TIDEGATE_PROXY_LISTEN", format!("{address} http2"));
    once_it_answers(RunningGateway::launch(&command, folder, address, None)?).await
}

async fn start_nginx(server: SocketAddr) -> BenchResult<RunningGateway> {
    let (folder, address) = (tempfile::tempdir()?, free_address()?);
    let configuration = format!(
        "worker_processes 1;
daemon off;
pid pid;
error_log error.log;
events {{ worker_connections 1024; }}
http {{
  access_log off;
  keepalive_requests 100000000;
  client_body_temp_path b; proxy_temp_path p; fastcgi_temp_path f; uwsgi_temp_path u; scgi_temp_path s;
  grpc_set_header X-Real-IP $remote_addr;
  grpc_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
  grpc_set_header X-Forwarded-Proto $scheme;
  upstream backend {{ server {server}; keepalive 128; keepalive_requests 100000000; }}
  server {{ listen {address} http2; location / {{ grpc_pass grpc://backend; }} }}
}}
"
    );
    let program = on_path("nginx").ok_or("nginx is not installed: install it, or pass --rounds 0")?;
    let command = nginx::command(&program, folder.path(), &configuration)?;
    once_it_answers(RunningGateway::launch(&command, folder, address, None)?).await
}

async fn once_it_answers(mut gateway: RunningGateway) -> BenchResult<RunningGateway> {
    let (start, address) = (Instant::now(), gateway.address);
    let call = async || Client::connect(address).await?.call(MESSAGE_BYTES, MESSAGE_BYTES).await;
    while let Err(error) = call().await {
        if start.elapsed() > START_MAX || gateway.has_ended() {
            return Err(format!("the gateway does not respond correctly: {error}; its log:\n{}", gateway.log()).into());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(gateway)
}
