//! Measures the CPU time per gigabyte of TCP streams, beside HAProxy.
//!
//! All gateways run at the same time on the first core, so that the noise of the machine hits them alike. Clients and
//! services share the second core. Each gateway forwards the same amount at the same pace: one thread writes a block to
//! each gateway in turn.

#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::thread;

use clap::Parser;
use serde_json::json;
use tidegate_bench::gateway::{RunningGateway, free_address, haproxy, tidegate};
use tidegate_bench::summary::ValueSummary;
use tidegate_bench::{BenchResult, cpu};

/// Size in bytes of one write of a client.
const BLOCK_BYTES: usize = 1 << 20;
/// Maximum ratio of tidegate's CPU time to that of HAProxy with its defaults.
const RATIO_MAX: f64 = 1.1;

/// Measures the CPU time per gigabyte of TCP streams, beside HAProxy
#[derive(Parser)]
#[command(name = "tidegate-bench-streams")]
#[command(after_help = "The exit code is 1 if tidegate takes over 1.1 times the CPU time of HAProxy.")]
struct StreamOptions {
    /// The program to measure [default: tidegate in the folder of this program]
    #[arg(long, value_name = "PROGRAM")]
    binary: Option<PathBuf>,
    /// Number of connections through each gateway
    #[arg(long, value_name = "N", default_value = "4")]
    connections: NonZeroUsize,
    /// Mebibytes that each connection carries in a round
    #[arg(long, value_name = "N", default_value = "256")]
    mebibytes: NonZeroUsize,
    /// Number of rounds; the result is their median
    #[arg(long, value_name = "N", default_value = "5")]
    rounds: NonZeroUsize,
}

fn main() -> ExitCode {
    match measure(&StreamOptions::parse()) {
        Ok(ratio) => ExitCode::from(u8::from(ratio > RATIO_MAX)),
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

/// Prints the table, and returns the ratio of tidegate's CPU time to that of HAProxy.
fn measure(options: &StreamOptions) -> BenchResult<f64> {
    cpu::pin_to(1)?;
    let haproxy = haproxy::find().ok_or("haproxy is not installed")?.program;
    let (tidegate, service) = (tidegate::program(options.binary.clone())?, start_service()?);
    let gateways = [
        ("HAProxy", start(|folder, address| haproxy_command(&haproxy, folder, address, service, ""))?),
        (
            "HAProxy with `option splice-auto`",
            start(|folder, address| haproxy_command(&haproxy, folder, address, service, "option splice-auto"))?,
        ),
        ("tidegate", start(|folder, address| tidegate_command(&tidegate, folder, address, service))?),
    ];
    let running = gateways.each_ref().map(|(_, gateway)| gateway);
    let rounds = (0..options.rounds.get()).map(|_| round(running, options)).collect::<BenchResult<Vec<_>>>()?;
    println!("| gateway | CPU time per GB, ms | relative to HAProxy |\n|---|---|---|");
    let mut ratio = 0.0;
    for (at, (name, _)) in gateways.iter().enumerate() {
        let time_ms = ValueSummary::of(rounds.iter().map(|round| round[at])).median;
        let ratios = ValueSummary::of(rounds.iter().map(|round| round[at] / round[0]));
        println!("| {name} | {time_ms:.0} | {} |", ratios.text());
        ratio = ratios.median;
    }
    Ok(ratio)
}

/// Sends the data of one round through all gateways. Returns the CPU time of each in milliseconds per gigabyte.
fn round<const N: usize>(gateways: [&RunningGateway; N], options: &StreamOptions) -> BenchResult<[f64; N]> {
    let before = gateways.map(RunningGateway::cpu_us);
    let addresses = (0..options.connections.get()).flat_map(|_| gateways.map(|gateway| gateway.address));
    let mut clients = addresses.map(TcpStream::connect).collect::<io::Result<Vec<_>>>()?;
    let (block, bytes) = (vec![7; BLOCK_BYTES], options.mebibytes.get() * BLOCK_BYTES);
    for _ in 0..options.mebibytes.get() {
        clients.iter_mut().try_for_each(|client| client.write_all(&block))?;
    }
    for mut client in clients {
        client.shutdown(Shutdown::Write)?;
        let received = io::read_to_string(&mut client)?;
        if received != bytes.to_string() {
            return Err(format!("the service received {received:?} of {bytes} bytes").into());
        }
    }
    let gigabytes = (bytes * options.connections.get()) as f64 / 1e9;
    Ok(std::array::from_fn(|at| (gateways[at].cpu_us() - before[at]) / 1e3 / gigabytes))
}

/// Starts a service that reads each connection to its end, and then sends the number of bytes.
fn start_service() -> io::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let count = |mut socket: TcpStream| {
        let (mut buffer, mut bytes) = (vec![0; BLOCK_BYTES], 0);
        while let Ok(length @ 1..) = socket.read(&mut buffer) {
            bytes += length;
        }
        socket.write_all(bytes.to_string().as_bytes())
    };
    thread::spawn(move || listener.incoming().flatten().for_each(|socket| drop(thread::spawn(move || count(socket)))));
    Ok(address)
}

/// Starts a gateway and waits until it accepts connections. `command` gets a folder, and the address to listen on.
fn start(command: impl FnOnce(&Path, SocketAddr) -> BenchResult<Command>) -> BenchResult<RunningGateway> {
    let (folder, address) = (tempfile::tempdir()?, free_address()?);
    let mut gateway = RunningGateway::launch(&command(folder.path(), address)?, folder, address, None)?;
    gateway.wait_until_it_listens()?;
    Ok(gateway)
}

fn haproxy_command(
    program: &Path,
    folder: &Path,
    address: SocketAddr,
    service: SocketAddr,
    option: &str,
) -> BenchResult<Command> {
    let file = folder.join("haproxy.cfg");
    let defaults = "global\n nbthread 1\n maxconn 1000\ndefaults\n timeout connect 5s\n timeout client 60s";
    std::fs::write(
        &file,
        format!("{defaults}\n timeout server 60s\n {option}\nlisten tcp\n bind {address}\n server s {service}\n"),
    )?;
    let mut command = Command::new(program);
    command.arg("-db").arg("-f").arg(file);
    Ok(command)
}

fn tidegate_command(program: &Path, folder: &Path, address: SocketAddr, service: SocketAddr) -> BenchResult<Command> {
    let routes = json!([{"protocols": ["tcp"], "destinations": [{"port": address.port()}]}]);
    let services = json!([{"url": format!("tcp://{service}"), "routes": routes}]);
    let configuration = json!({"_format_version": "3.0", "services": services}).to_string();
    let mut command = tidegate::node(program, folder, free_address()?, None, &configuration)?;
    command.env("TIDEGATE_STREAM_LISTEN", address.to_string()).env("TIDEGATE_PROXY_STREAM_ACCESS_LOG", "off");
    Ok(command)
}
