//! Makes the resolver of upstreams that of the whole process (`listen::resolver`).
//!
//! A `NameResolver` belongs to one thread. So a thread of its own answers the other threads. It starts with the first
//! query, because many nodes never need it.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::OnceLock;

use tidegate_core::balancer::resolved_hosts::HostAddress;
use tidegate_core::listen::resolver;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{mpsc, oneshot};

use crate::upstream::dns_options::DnsOptions;
use crate::upstream::resolve::name_service::ResolveError;
use crate::upstream::resolve::{NameResolver, SharedNameCache};

/// Maximum number of queries that wait for the thread. Further callers wait until there is room.
const QUERIES_MAX: usize = 256;

struct Query {
    host: String,
    port: u16,
    answer: oneshot::Sender<Result<Vec<SocketAddr>, String>>,
}

/// Installs a resolver with these options for the process.
pub fn install(options: DnsOptions) {
    let queries = OnceLock::new();
    resolver::install(Box::new(move |host, port| {
        let queries = queries.get_or_init(|| start(options.clone())).clone();
        let (answer, answered) = oneshot::channel();
        let query = Query { host: host.to_owned(), port, answer };
        Box::pin(async move {
            // If the thread has ended, the query is dropped, and with it the sender of the answer.
            drop(queries.send(query).await);
            answered.await.unwrap_or_else(|_| Err("the thread that resolves names does not run".to_owned()))
        })
    }));
}

fn start(options: DnsOptions) -> mpsc::Sender<Query> {
    let (sender, queries) = mpsc::channel(QUERIES_MAX);
    let run = move || match Builder::new_current_thread().enable_all().build_local(LocalOptions::default()) {
        Ok(runtime) => runtime.block_on(serve(options, queries)),
        Err(error) => tracing::error!(%error, "cannot start the runtime that resolves names"),
    };
    if let Err(error) = std::thread::Builder::new().name("resolver".to_owned()).spawn(run) {
        tracing::error!(%error, "cannot start the thread that resolves names");
    }
    sender
}

async fn serve(options: DnsOptions, mut queries: mpsc::Receiver<Query>) {
    let names = NameResolver::new(&options, SharedNameCache::default());
    while let Some(query) = queries.recv().await {
        tokio::task::spawn_local(answer(names.clone(), query));
    }
}

async fn answer(names: Rc<NameResolver>, Query { host, port, answer }: Query) {
    let with_port = |address: &HostAddress| SocketAddr::new(address.ip, address.port.unwrap_or(port));
    let _ = answer.send(match names.addresses(&host).await {
        Ok(addresses) => Ok(addresses.iter().map(with_port).collect()),
        Err(ResolveError::NotFound) => Err("the name has no address".to_owned()),
        Err(ResolveError::Failed(reason)) => Err(reason.to_string()),
    });
}
