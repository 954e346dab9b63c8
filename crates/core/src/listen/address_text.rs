//! IP addresses as text, for each connection and each line of the access log.

use std::io::Write;
use std::net::IpAddr;

/// Appends an address as `Display` does, which takes six times as long for IPv4.
pub fn write_address(out: &mut Vec<u8>, address: IpAddr) {
    let IpAddr::V4(address) = address else { return drop(write!(out, "{address}")) };
    for octet in address.octets() {
        if octet >= 100 {
            out.push(b'0' + octet / 100);
        }
        if octet >= 10 {
            out.push(b'0' + octet / 10 % 10);
        }
        out.extend_from_slice(&[b'0' + octet % 10, b'.']);
    }
    out.pop();
}

#[test]
fn addresses_are_written_as_display_does() {
    let addresses = (0..=255).map(|octet| IpAddr::from([octet, 0, 255 - octet, octet]));
    for address in addresses.chain([IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, 1])]) {
        let mut out = b"at ".to_vec();
        write_address(&mut out, address);
        assert_eq!(out, format!("at {address}").as_bytes());
    }
}
