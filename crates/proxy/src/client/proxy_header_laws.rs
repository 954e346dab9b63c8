//! What holds for any bytes in place of a PROXY header. `tests/fuzz` includes this file.

use std::net::{IpAddr, SocketAddr};

use futures_util::FutureExt;
use tidegate_base::random::Random;
use tidegate_entity::kinds::streams::ProxyProtocol;
use tokio::io::AsyncReadExt;

use crate::client::proxy_header::{self, ProxiedAddresses};

const VERSIONS: [ProxyProtocol; 2] = [ProxyProtocol::V1, ProxyProtocol::V2];

/// Returns random addresses, and a header that states them.
pub fn sample(random: &mut Random) -> (ProxiedAddresses, Vec<u8>) {
    let [source, destination] = [(); 2].map(|()| {
        let groups = [(); 8].map(|()| random.pick(&[0, 0, 1, 0xdb8, 0xffff_u16]));
        let ips = [IpAddr::from(groups), IpAddr::from((random.next_u64() as u32).to_be_bytes())];
        SocketAddr::new(random.pick(&ips).to_canonical(), random.next_u64() as u16 >> random.below(16))
    });
    let addresses = ProxiedAddresses { source, destination };
    (addresses, addresses.header(random.pick(&VERSIONS)))
}

pub fn check(bytes: &[u8]) {
    let (result, len) = read(bytes, &[]);
    assert!(len <= 16 + 2_048, "{len} bytes were read");
    let (first, second) = bytes.split_at(bytes.last().map_or(0, |last| usize::from(*last) % bytes.len()));
    assert_eq!(read(first, second), (result, len), "the result depends on the reads");

    let Some(stated) = result else { return };
    assert_eq!(read(&bytes[..len], b"\r\nGET"), (result, len), "the result depends on what follows");
    assert_eq!(read(&bytes[..len - 1], &[]).0, None, "more than the header was read");

    let Some(addresses) = stated else { return };
    for header in VERSIONS.map(|version| addresses.header(version)) {
        assert_eq!(read(&header, &[]), (result, header.len()));
    }
}

/// Returns the result for bytes that arrive in two reads, and how many were consumed.
fn read(mut first: &[u8], mut second: &[u8]) -> (Option<Option<ProxiedAddresses>>, usize) {
    let len = first.len() + second.len();
    let result = proxy_header::read(&mut (&mut first).chain(&mut second)).now_or_never().unwrap();
    (result.ok(), len - first.len() - second.len())
}

#[test]
fn written_and_damaged_headers_obey_the_laws() {
    use tidegate_core::testing::{any_bytes, damaged, seeds};

    for ref mut random in seeds(2_000) {
        let (addresses, header) = sample(random);
        assert_eq!(read(&header, b"GET"), (Some(Some(addresses)), header.len()));
        check(&[damaged(random, &header), any_bytes(random, 200)].concat());
    }
}
