//! Measures how long many simultaneous requests take if a plugin of each waits for an HTTP call, and how a route without
//! plugins is served meanwhile. The node has one worker and runs without callgrind.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::json;
use tidegate_bench::BenchResult;
use tidegate_bench::gateway::{RunningGateway, free_address, tidegate};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;

const REQUESTS: usize = 1_000;
/// Time for which the server delays its response to the plugin.
const DELAY: Duration = Duration::from_millis(50);
/// Maximum time from the first connection to the last response.
const TIME_MAX: Duration = Duration::from_secs(1);
/// Number of measurements. The first includes opening connections; later ones reuse those that the node has pooled.
const ROUNDS: usize = 3;

/// Prints the times, and returns whether they are within the limit.
pub fn measure(program: &Path) -> BenchResult<bool> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let server = TcpSocket::new_v4()?;
        server.bind(([127, 0, 0, 1], 0).into())?;
        let mut gateway = start(program, server.local_addr()?)?;
        tokio::spawn(serve(server.listen(4_096)?));
        gateway.wait_until_it_listens()?;
        let mut is_within_limit = true;
        for _ in 0..ROUNDS {
            let (time, others) = round(gateway.address).await.map_err(|error| format!("{error}\n{}", gateway.log()))?;
            let slowest = others.iter().max().copied().unwrap_or_default();
            println!(
                "{REQUESTS} requests that wait {DELAY:?}: {time:.0?} (at most {TIME_MAX:?}); \
                meanwhile {} requests of another route, the slowest in {slowest:.0?}",
                others.len(),
            );
            is_within_limit &= time <= TIME_MAX;
        }
        Ok(is_within_limit)
    })
}

fn start(program: &Path, server: SocketAddr) -> BenchResult<RunningGateway> {
    let (folder, address) = (tempfile::tempdir()?, free_address()?);
    let plugin = json!({"name": "call-http", "config": {"url": format!("http://{server}/delayed")}});
    let routes = json!([{"paths": ["/waiting"], "plugins": [plugin]}, {"paths": ["/other"]}]);
    let services = json!([{"url": format!("http://{server}"), "routes": routes}]);
    let configuration = json!({"_format_version": "3.0", "services": services}).to_string();
    let mut command = tidegate::node(program, folder.path(), address, None, &configuration)?;
    tidegate::install_plugins(&mut command, folder.path())?;
    RunningGateway::launch(&command, folder, address, None)
}

/// Returns the time of all waiting requests, and that of each other request.
async fn round(node: SocketAddr) -> BenchResult<(Duration, Vec<Duration>)> {
    let (mut other, mut others) = (BufReader::new(TcpStream::connect(node).await?), Vec::new());
    let start = Instant::now();
    let waiting =
        move |_| async move { request(&mut BufReader::new(TcpStream::connect(node).await?), "/waiting").await };
    let all: JoinSet<_> = (0..REQUESTS).map(waiting).collect();
    let all = tokio::spawn(async move { (all.join_all().await, start.elapsed()) });
    while !all.is_finished() {
        let start = Instant::now();
        request(&mut other, "/other").await?;
        others.push(start.elapsed());
    }
    let (results, time) = all.await?;
    results.into_iter().collect::<io::Result<()>>()?;
    Ok((time, others))
}

async fn request(connection: &mut BufReader<TcpStream>, path: &str) -> io::Result<()> {
    connection.write_all(format!("GET {path} HTTP/1.1\r\nHost: bench\r\n\r\n").as_bytes()).await?;
    let head = read_head(connection).await?;
    if head.starts_with("HTTP/1.1 200") { Ok(()) } else { Err(io::Error::other(format!("{path}: {head}"))) }
}

/// Serves the node as its upstream and as the server that the plugin calls.
async fn serve(listener: TcpListener) {
    while let Ok((connection, _)) = listener.accept().await {
        tokio::spawn(async move {
            let mut connection = BufReader::new(connection);
            while let Ok(head) = read_head(&mut connection).await {
                if head.starts_with("GET /delayed") {
                    tokio::time::sleep(DELAY).await;
                }
                connection.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await?;
            }
            io::Result::Ok(())
        });
    }
}

async fn read_head(connection: &mut BufReader<TcpStream>) -> io::Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if connection.read_line(&mut head).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(head)
}
