//! Exclusive use of ports and other resources of this machine, among all tests in all processes.
//!
//! A claim is a socket with an abstract name. Such names have the same scope as ports, and the kernel releases them when
//! the process ends.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Mutex;
use std::time::Duration;

/// Ports are claimed in blocks, between 20000 and 32000: above those of the demo, and below the range from which Linux
/// assigns ports itself.
const FIRST_PORT: u16 = 20_000;
const BLOCK_LEN: u16 = 100;
const BLOCKS: u16 = 120;
/// Maximum number of blocks of ports that a process holds. Beyond that it releases the oldest, which happens only when
/// `cargo test` runs hundreds of tests in one process.
const KEPT_BLOCKS_MAX: usize = 60;

/// A name that no other test can claim until this value is dropped.
pub struct Claim {
    _socket: UnixDatagram,
}

impl Claim {
    /// Waits until the name is free, and claims it.
    pub fn wait_for(name: &str) -> Self {
        loop {
            if let Some(claim) = Self::if_free(name) {
                return claim;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn if_free(name: &str) -> Option<Self> {
        let address = SocketAddr::from_abstract_name(format!("tidegate-tests/{name}")).unwrap();
        match UnixDatagram::bind_addr(&address) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => None,
            bound => Some(Self { _socket: bound.unwrap() }),
        }
    }
}

/// Returns a port that no other test gets.
pub fn port() -> u16 {
    /// The next port as a distance from [`FIRST_PORT`], and the claimed blocks.
    static PORTS: Mutex<(u16, VecDeque<Claim>)> = Mutex::new((0, VecDeque::new()));
    let (next, claims) = &mut *PORTS.lock().unwrap();
    if next.is_multiple_of(BLOCK_LEN) {
        // Processes start at different blocks, so that a block is seldom used again at once.
        let first = if claims.is_empty() { (std::process::id() % u32::from(BLOCKS)) as u16 } else { *next / BLOCK_LEN };
        let mut blocks = (first..first + BLOCKS).map(|block| block % BLOCKS);
        let found = blocks.find_map(|block| Some((block, Claim::if_free(&format!("ports/{block}"))?)));
        let (block, claim) = found.expect("other tests have claimed all ports");
        claims.truncate(KEPT_BLOCKS_MAX - 1);
        claims.push_front(claim);
        *next = block * BLOCK_LEN;
    }
    *next += 1;
    FIRST_PORT + *next - 1
}
