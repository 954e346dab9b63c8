//! `tidegate demo`: runs a cluster of three regions on this machine, with an app in each region and rate limits that
//! apply to all regions together.
//!
//! Each region has two processes of this program: a gateway node and an app. Nodes in one process would share the
//! clock, the memory allocator and the log. A process stops when its stdin is closed. So all regions stop when this
//! process ends, even if it is killed, and they remove their files.

pub mod app;
pub mod region;
pub mod region_node;

mod mistake;
mod ports;
mod shop;
mod text;

use std::fs::DirBuilder;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tidegate_admin::answers::cluster::ClusterReport;
use tidegate_cluster::core::view::MemberState;
use tokio::time::sleep;
use uuid::Uuid;

use crate::cli::client::{NodeClient, RESPONSE_BYTES_MAX};
use crate::cli::demo::ports::RegionPorts;
use crate::cli::demo::region::DemoRegion;
use crate::cli::terminal::print;
use crate::node::process::signals::Signals;

/// Beginning of the name of a demo's folder. Only folders with such a name are deleted.
const FOLDER_PREFIX: &str = "tidegate-demo-";
/// Maximum time until the regions form a cluster. A debug build on a busy machine takes several seconds.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for a request to a region; longer than the last write waits for all regions.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(35);
/// Maximum time for a region to drain before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which the state of the regions is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs the demo until a signal arrives or all regions have ended. The error is a message for the user.
pub fn run() -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("demo")
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start the runtime: {error}"))?;
    let ended = runtime.block_on(run_until_signal());
    // Do not wait for requests to a region that are still running.
    runtime.shutdown_background();
    ended
}

async fn run_until_signal() -> Result<(), String> {
    let mut signals = Signals::listen().map_err(|error| format!("cannot install signal handlers: {error}"))?;
    let mut demo = Demo::prepare()?;
    let ended = tokio::select! {
        ended = demo.run() => ended,
        _ = signals.next() => Ok(()),
    };
    print("\nStopping all regions.\n");
    demo.stop();
    print("Nothing is left of them.\n");
    ended
}

/// The regions, and the folder that contains all their files.
struct Demo {
    regions: Vec<DemoRegion>,
    folder: PathBuf,
}

impl Demo {
    fn prepare() -> Result<Self, String> {
        let regions = ports::pick()?;
        let folder = std::env::temp_dir().join(format!("{FOLDER_PREFIX}{}", Uuid::new_v4().simple()));
        // The folder contains the secret of the cluster, so only this user may read it.
        let created = DirBuilder::new().mode(0o700).create(&folder);
        created.map_err(|error| format!("cannot create {}: {error}", folder.display()))?;
        let regions = regions.map(|ports| DemoRegion::new(ports, &folder)).into();
        Ok(Self { regions, folder })
    }

    async fn run(&mut self) -> Result<(), String> {
        print(&format!("Console: {}\n\n", text::console_url(&self.regions[0].ports)));
        self.start_regions()?;
        self.wait_until_converged().await?;
        self.create_entities().await?;
        let _clients = shop::start_clients(&self.ports());
        print(&text::guide(&self.regions, &std::env::current_exe().unwrap_or_else(|_| "tidegate".into())));
        let ports = self.ports();
        let mistake = async {
            if let Err(error) = mistake::show(&client(ports[0].admin), &ports).await {
                print(&format!("\nThe rollout of the demo cannot be shown: {error}\n"));
            }
            std::future::pending().await
        };
        tokio::select! {
            ended = self.report_exits() => ended,
            never = mistake => never,
        }
    }

    fn ports(&self) -> Vec<RegionPorts> {
        self.regions.iter().map(|region| region.ports).collect()
    }

    fn start_regions(&mut self) -> Result<(), String> {
        print(&format!("Starting three regions on this machine, with their files in {}\n", self.folder.display()));
        let seeds: Vec<SocketAddr> = self.regions.iter().map(|region| region.ports.cluster).collect();
        let secret = format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple());
        for region in &mut self.regions {
            region.start(&seeds, &secret)?;
        }
        Ok(())
    }

    /// Waits until each region reports three alive nodes with the same configuration.
    async fn wait_until_converged(&mut self) -> Result<(), String> {
        let start = Instant::now();
        let mut waiting: Vec<usize> = (0..self.regions.len()).collect();
        while let Some(&next) = waiting.first() {
            let RegionPorts { name, admin, .. } = self.regions[next].ports;
            let view =
                client(admin).get("/cluster", &[]).await.and_then(|response| response.read()).unwrap_or_default();
            if is_converged(&view, self.regions.len()) {
                waiting.remove(0);
                print(&format!(
                    "  {name} is connected to the other regions after {:.1} s\n",
                    start.elapsed().as_secs_f64()
                ));
                continue;
            }
            self.check_all_running()?;
            if start.elapsed() > START_TIMEOUT {
                let log = self.regions[next].last_lines();
                return Err(format!(
                    "{name} is not connected to the other regions after {START_TIMEOUT:?}. The end of its log:\n{log}"
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Creates the entities in the first region. The response to the last request arrives when all regions have applied
    /// them.
    async fn create_entities(&mut self) -> Result<(), String> {
        let admin = self.regions[0].ports.admin;
        let of_guide = text::entities(&self.regions).into_iter().map(|(path, form)| (path.to_owned(), form));
        for (path, form) in shop::entities(&self.ports()).into_iter().chain(of_guide) {
            let written = client(admin).post(&path, "application/x-www-form-urlencoded", form).await;
            self.check_all_running()?;
            written?.warned().json()?;
        }
        let prepared = mistake::prepare(&client(admin)).await;
        self.check_all_running()?;
        prepared?;
        print(
            "  created services, routes, the consumer Ann with her key, and three rate limits; active in all regions\n",
        );
        Ok(())
    }

    /// Prints the exit of each gateway node and app. Returns an error when no node is running any more.
    async fn report_exits(&mut self) -> Result<(), String> {
        loop {
            for region in &mut self.regions {
                if let Some(report) = region.take_exit_report() {
                    print(&format!("\n{report}\n"));
                }
            }
            if self.regions.iter().all(|region| !region.is_running()) {
                return Err("all regions have ended".to_owned());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns an error with the last log lines if a region has ended.
    fn check_all_running(&mut self) -> Result<(), String> {
        self.regions.iter_mut().find_map(DemoRegion::take_exit_report).map_or(Ok(()), Err)
    }

    /// Stops all regions at the same time and deletes their files.
    fn stop(mut self) {
        for region in &mut self.regions {
            region.request_stop();
        }

        let deadline = Instant::now() + STOP_TIMEOUT;
        for region in &mut self.regions {
            region.await_end(deadline);
        }
        remove(&self.folder);
    }
}

/// Deletes the folder of a demo, unless the regions have already deleted it.
fn remove(folder: &Path) {
    match std::fs::remove_dir_all(folder) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            print(&format!("cannot delete {}: {error}\n", folder.display()));
        }
        Ok(()) | Err(_) => {}
    }
}

fn client(admin: SocketAddr) -> NodeClient {
    NodeClient::new(admin.into()).with_limits(REQUEST_TIMEOUT, RESPONSE_BYTES_MAX)
}

/// Whether a response of `GET /cluster` shows `count` alive nodes with the same configuration.
fn is_converged(cluster: &ClusterReport, count: usize) -> bool {
    cluster.count(MemberState::Alive) == count && cluster.converged
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn cluster_has_converged_when_all_nodes_are_alive_and_up_to_date() {
        let check = |states: &[&str], converged: bool, expected: bool| {
            let nodes: Vec<_> = states.iter().map(|state| json!({ "state": state })).collect();
            let cluster = serde_json::from_value(json!({ "nodes": nodes, "converged": converged })).unwrap();
            assert_eq!(is_converged(&cluster, 3), expected, "{states:?}");
        };
        check(&["alive", "alive", "alive"], true, true);
        check(&["alive", "alive", "alive"], false, false);
        check(&["alive", "alive", "suspect"], true, false);
        check(&["alive", "alive"], true, false);
        assert!(!is_converged(&ClusterReport::default(), 3));
    }
}
