//! Measures the memory of certificates, and the CPU time of TLS handshakes with one certificate and with many.
//!
//! All certificates have the same RSA key of 2,048 bits, because creating a key takes long. The node parses each of them
//! separately.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};
use serde_json::{Value, json};
use tidegate_bench::BenchResult;
use tidegate_bench::client;
use tidegate_bench::event_loop::EventLoop;
use tidegate_bench::gateway::rsa_certificates;
use tidegate_core::listen::no_verification::NoCertificateVerification;

use crate::memory_growth::MemoryGrowth;
use crate::node::{self, ConfigurationSize, MeasuredNode, NodeStore};

/// Number of rounds of a measurement. The result is that of the fastest round, because other processes make rounds slower.
const ROUNDS: usize = 5;
/// Number of handshakes in a round.
const HANDSHAKES: usize = 200;

/// Results of a measurement. Times are CPU times of the node per handshake, in microseconds.
pub struct CertificateCosts {
    pub memory: MemoryGrowth,
    /// With a single certificate in the configuration.
    pub single_us: f64,
    /// With all certificates, for a name that was used before.
    pub used_us: f64,
    /// With all certificates, for names that were not used before.
    pub unused_us: f64,
}

/// Measures a node with `count` certificates, each with one server name.
pub fn measure(program: &Path, count: usize) -> BenchResult<CertificateCosts> {
    let certificates = certificates(count)?;
    let single = start(program, &certificates[..1])?;
    let single_us = handshakes_us(&single, |_| 0)?;
    let before_kb = settled_kb(&single);
    drop(single);
    let all = start(program, &certificates)?;
    let used_us = handshakes_us(&all, |_| 0)?;
    let after_kb = settled_kb(&all);
    let unused_us = handshakes_us(&all, |handshake| (handshake + 1) % count)?;
    Ok(CertificateCosts { memory: MemoryGrowth { count, before_kb, after_kb }, single_us, used_us, unused_us })
}

fn settled_kb(node: &MeasuredNode) -> u64 {
    std::thread::sleep(node::SETTLE);
    node.gateway.resident_kb()
}

fn name(number: usize) -> String {
    format!("host-{number}.bench.test")
}

/// Returns the certificates as entities of a declarative configuration.
fn certificates(count: usize) -> BenchResult<Vec<Value>> {
    let names: Vec<String> = (0..count).map(name).collect();
    let (certificates, key) = rsa_certificates(&names)?;
    let entity = |(cert, name)| json!({"cert": cert, "key": key, "snis": [{"name": name}]});
    Ok(certificates.iter().zip(&names).map(entity).collect())
}

fn start(program: &Path, certificates: &[Value]) -> BenchResult<MeasuredNode> {
    let mut event_loop = EventLoop::open(node::RESPONSE_LEN)?;
    let mut configuration = node::configuration(ConfigurationSize::default(), event_loop.backend, "a");
    configuration["certificates"] = certificates.into();
    let (node, _) = MeasuredNode::start(program, NodeStore::Off, true, &configuration)?;
    node.warm_up(&mut event_loop)?;
    Ok(node)
}

/// Returns the CPU time of the node per handshake. `number_of`: the certificate that a handshake asks for.
fn handshakes_us(node: &MeasuredNode, number_of: impl Fn(usize) -> usize) -> BenchResult<f64> {
    let address = node.gateway.tls.ok_or("the node has no TLS listener")?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(NoCertificateVerification::new(provider)))
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    let config = Arc::new(config);
    // The first handshakes initialise the node's threads.
    (0..10).try_for_each(|_| handshake(address, &config, 0))?;
    let mut fastest_us = f64::INFINITY;
    for round in 0..ROUNDS {
        let before_us = node.gateway.cpu_us();
        (0..HANDSHAKES).try_for_each(|at| handshake(address, &config, number_of(round * HANDSHAKES + at)))?;
        fastest_us = fastest_us.min((node.gateway.cpu_us() - before_us) / HANDSHAKES as f64);
    }
    Ok(fastest_us)
}

fn handshake(address: SocketAddr, config: &Arc<ClientConfig>, number: usize) -> BenchResult<()> {
    let mut stream = client::connect(address)?;
    let mut session = ClientConnection::new(config.clone(), ServerName::try_from(name(number))?)?;
    while session.is_handshaking() {
        session.complete_io(&mut stream)?;
    }
    Ok(())
}
