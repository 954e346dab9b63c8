//! Reads and writes the PROXY protocol header, version 1 or 2, with which a proxy states the client's address.
//!
//! Exactly the header is read, so the next byte in the stream is the first one of TLS or HTTP. A connection without a
//! valid header must be closed: on a listener with `proxy_protocol`, only load balancers are expected to connect.

use std::io;
use std::net::{IpAddr, SocketAddr};

use tidegate_entity::kinds::streams::ProxyProtocol;
use tokio::io::{AsyncRead, AsyncReadExt};

/// First bytes of a version 2 header.
const SIGNATURE: [u8; 12] = *b"\r\n\r\n\0\r\nQUIT\n";
/// Maximum length in bytes of a version 1 header, including CR LF, by the specification.
const LINE_BYTES_MAX: usize = 107;
/// Maximum length in bytes of the addresses and extensions in a version 2 header. Extensions are ignored.
const BLOCK_BYTES_MAX: usize = 2048;

/// The two ends of the client's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProxiedAddresses {
    pub source: SocketAddr,
    pub destination: SocketAddr,
}

impl ProxiedAddresses {
    /// Returns the header that states these addresses; nothing for `ProxyProtocol::Off`.
    pub fn header(self, version: ProxyProtocol) -> Vec<u8> {
        let source_port = self.source.port();
        let destination_port = self.destination.port();
        // Both addresses must be of one family.
        let as_v6 = |ip| match ip {
            IpAddr::V4(ip) => IpAddr::V6(ip.to_ipv6_mapped()),
            IpAddr::V6(_) => ip,
        };
        let ips = [self.source.ip(), self.destination.ip()];
        let is_v4 = ips.iter().all(IpAddr::is_ipv4);
        let [source, destination] = if is_v4 { ips } else { ips.map(as_v6) };
        match version {
            ProxyProtocol::Off => Vec::new(),
            ProxyProtocol::V1 => {
                let family = if is_v4 { "TCP4" } else { "TCP6" };
                format!("PROXY {family} {source} {destination} {source_port} {destination_port}\r\n").into_bytes()
            }
            ProxyProtocol::V2 => {
                let (family, length) = if is_v4 { (0x11, 12) } else { (0x21, 36) };
                let mut header = [&SIGNATURE[..], &[0x21, family, 0, length]].concat();
                for ip in [source, destination] {
                    match ip {
                        IpAddr::V4(ip) => header.extend(ip.octets()),
                        IpAddr::V6(ip) => header.extend(ip.octets()),
                    }
                }
                header.extend([source_port, destination_port].map(u16::to_be_bytes).as_flattened());
                header
            }
        }
    }

    fn new(ips: [IpAddr; 2], ports: [u16; 2]) -> Self {
        let [source, destination] = [0, 1].map(|at| SocketAddr::new(ips[at].to_canonical(), ports[at]));
        Self { source, destination }
    }
}

/// Reads the header and returns its addresses, or `None` if it states none.
pub async fn read<S: AsyncRead + Unpin>(stream: &mut S) -> io::Result<Option<ProxiedAddresses>> {
    let mut start = [0; SIGNATURE.len()];
    stream.read_exact(&mut start).await?;
    if start == SIGNATURE { read_block(stream).await } else { read_line(stream, &start).await }
}

/// Reads the rest of a version 1 header, which is a line of text.
async fn read_line<S: AsyncRead + Unpin>(stream: &mut S, start: &[u8]) -> io::Result<Option<ProxiedAddresses>> {
    let mut line = start.to_vec();
    if !line.starts_with(b"PROXY ") {
        return Err(invalid_header());
    }
    while !line.ends_with(b"\r\n") {
        if line.len() >= LINE_BYTES_MAX {
            return Err(invalid_header());
        }
        line.push(stream.read_u8().await?);
    }
    let text = str::from_utf8(&line).map_err(|_| invalid_header())?;
    match text.trim_end().split(' ').collect::<Vec<_>>()[1..] {
        ["UNKNOWN", ..] => Ok(None),
        [family @ ("TCP4" | "TCP6"), source, destination, source_port, destination_port] => {
            let ip = |text: &str| text.parse().ok().filter(|ip: &IpAddr| ip.is_ipv4() == (family == "TCP4"));
            let ips = ip(source).zip(ip(destination));
            // The specification allows no sign and no leading zero.
            let port = |text: &str| text.parse::<u16>().ok().filter(|_| text == "0" || !text.starts_with(['+', '0']));
            let ports = port(source_port).zip(port(destination_port));
            let (ips, ports) = ips.zip(ports).ok_or_else(invalid_header)?;
            Ok(Some(ProxiedAddresses::new(ips.into(), ports.into())))
        }
        _ => Err(invalid_header()),
    }
}

/// Reads the rest of a version 2 header, which is binary.
async fn read_block<S: AsyncRead + Unpin>(stream: &mut S) -> io::Result<Option<ProxiedAddresses>> {
    let command = stream.read_u8().await?;
    let protocol = stream.read_u8().await?;
    let length = usize::from(stream.read_u16().await?);
    if length > BLOCK_BYTES_MAX {
        return Err(invalid_header());
    }
    let mut block = vec![0; length];
    stream.read_exact(&mut block).await?;
    match (command, protocol >> 4, protocol & 0xf) {
        // Command LOCAL: a connection of the load balancer itself, such as a health check. Its protocol is ignored.
        (0x20, _, _) => Ok(None),
        (0x21, 1, 1 | 2) => addresses_in::<4>(&block).map(Some),
        (0x21, 2, 1 | 2) => addresses_in::<16>(&block).map(Some),
        // A Unix socket, or an unspecified family or transport.
        (0x21, 0..=3, 0..=2) => Ok(None),
        _ => Err(invalid_header()),
    }
}

/// Returns the addresses at the start of a version 2 block: two IP addresses of `N` bytes, and two ports.
fn addresses_in<const N: usize>(block: &[u8]) -> io::Result<ProxiedAddresses>
where
    IpAddr: From<[u8; N]>,
{
    let (source, rest) = block.split_first_chunk::<N>().ok_or_else(invalid_header)?;
    let (destination, rest) = rest.split_first_chunk::<N>().ok_or_else(invalid_header)?;
    let [a, b, c, d] = *rest.first_chunk::<4>().ok_or_else(invalid_header)?;
    Ok(ProxiedAddresses::new([*source, *destination].map(IpAddr::from), [[a, b], [c, d]].map(u16::from_be_bytes)))
}

fn invalid_header() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "invalid PROXY protocol header")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    async fn check(header: &[u8], expected: Option<Option<&str>>) {
        let mut stream = header.to_vec();
        stream.extend_from_slice(b"GET ");
        let mut left = &stream[..];
        let read = read(&mut left).await.ok().map(|read| read.map(|addresses| addresses.source.ip()));
        assert_eq!(read, expected.map(|address| address.map(|ip| ip.parse().unwrap())), "{header:?}");
        if read.is_some() {
            assert_eq!(left, b"GET ", "{header:?}");
        }
    }

    fn block(command: u8, family: u8, rest: &[u8]) -> Vec<u8> {
        let mut header = SIGNATURE.to_vec();
        header.extend([command, family]);
        header.extend(u16::try_from(rest.len()).unwrap().to_be_bytes());
        header.extend(rest);
        header
    }

    #[tokio::test]
    async fn version_1_header_gives_the_client_address() {
        check(b"PROXY TCP4 192.0.2.1 10.0.0.1 5678 80\r\n", Some(Some("192.0.2.1"))).await;
        check(b"PROXY TCP6 2001:db8::1 ::1 5678 80\r\n", Some(Some("2001:db8::1"))).await;
        check(b"PROXY TCP6 ::ffff:192.0.2.1 ::1 5678 80\r\n", Some(Some("192.0.2.1"))).await;
        check(b"PROXY UNKNOWN\r\n", Some(None)).await;
        check(b"PROXY UNKNOWN whatever else\r\n", Some(None)).await;
    }

    #[tokio::test]
    async fn version_2_header_gives_the_client_address() {
        check(&block(0x21, 0x11, &[192, 0, 2, 1, 10, 0, 0, 1, 1, 2, 0, 80, 3, 0, 1, 9]), Some(Some("192.0.2.1"))).await;
        let v6 = [[0x20, 1, 0xd, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1], [0; 16]].concat();
        check(&block(0x21, 0x21, &[&v6[..], &[1, 2, 0, 80]].concat()), Some(Some("2001:db8::1"))).await;
        check(&block(0x20, 0, &[]), Some(None)).await;
        check(&block(0x21, 0, &[]), Some(None)).await;
        check(&block(0x21, 0x10, &[1; 12]), Some(None)).await;
        check(&block(0x21, 0x31, &[0; 216]), Some(None)).await;
    }

    #[tokio::test]
    async fn written_headers_are_read_back() {
        let ends = ["192.0.2.1:5678", "10.0.0.1:80", "[2001:db8::1]:443"].map(|end| end.parse().unwrap());
        for (source, destination) in [(ends[0], ends[1]), (ends[2], ends[2]), (ends[0], ends[2])] {
            let addresses = ProxiedAddresses { source, destination };
            for version in [ProxyProtocol::V1, ProxyProtocol::V2] {
                assert_eq!(read(&mut &addresses.header(version)[..]).await.unwrap(), Some(addresses), "{version:?}");
            }
        }
    }

    #[tokio::test]
    async fn invalid_headers_are_rejected() {
        check(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n", None).await;
        check(b"PROXY TCP4 nonsense 10.0.0.1 1 2\r\n", None).await;
        check(b"PROXY TCP4 ::1 10.0.0.1 1 2\r\n", None).await;
        check(format!("PROXY TCP4 {}\r\n", "1".repeat(200)).as_bytes(), None).await;
        check(b"PROXY ", None).await;
        check(b"PROXY TCP4 192.0.2.1 10.0.0.1 +1 2\r\n", None).await;
        check(b"PROXY TCP4 192.0.2.1 10.0.0.1 1 02\r\n", None).await;
        for (command, protocol) in [(0x31, 0x11), (0x22, 0x11), (0x21, 0x41), (0x21, 0x71), (0x21, 0x13), (0x21, 0x07)]
        {
            check(&block(command, protocol, &[0; 216]), None).await;
        }
        check(&block(0x21, 0x11, &[0; 3]), None).await;
        check(&block(0x21, 0x11, &[0; 3000]), None).await;
    }
}
