//! An LDAP directory with one rule: the user NAME has the password `pw-NAME`.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rustls::ServerConfig;
use serde_json::json;

use crate::harness::backend::Backend;
use crate::scenario::stream::Stream;
use crate::scenario::upstream::log::Log;

// Tags of the elements of LDAP messages (RFC 4511).
const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const ENUMERATED: u8 = 0x0a;
const SEQUENCE: u8 = 0x30;
const BIND_REQUEST: u8 = 0x60;
const BIND_RESPONSE: u8 = 0x61;
const EXTENDED_REQUEST: u8 = 0x77;
const EXTENDED_RESPONSE: u8 = 0x78;

// Result codes of LDAP.
const SUCCESS: u8 = 0;
const INVALID_CREDENTIALS: u8 = 49;

/// Maximum length of a message in bytes. Binds have less than 1 KB.
const MESSAGE_MAX: usize = 1 << 16;

/// Starts a directory and returns its port. Binds are recorded as requests for `/ldap` whose body is the name. If
/// `starts_with_tls`, connections begin with a TLS handshake, otherwise clients can send StartTLS.
pub fn serve(starts_with_tls: bool, tls: Arc<ServerConfig>, log: Log) -> u16 {
    let handle = move |socket| {
        // An error is the end of this connection only.
        let _ = serve_connection(socket, starts_with_tls, &tls, &log);
    };
    Backend::with_handler(handle).address.port()
}

fn serve_connection(socket: TcpStream, starts_with_tls: bool, tls: &Arc<ServerConfig>, log: &Log) -> io::Result<()> {
    let mut stream = if starts_with_tls { Stream::accept_tls(socket, tls.clone())? } else { Stream::Plain(socket) };
    loop {
        let (_, message) = read_element(&mut stream)?;
        let mut rest = &message[..];
        let (_, id) = read_element(&mut rest)?;
        let (kind, content) = read_element(&mut rest)?;
        match kind {
            BIND_REQUEST => {
                let is_tls = !matches!(stream, Stream::Plain(_));
                let code = bind(&content, is_tls, log)?;
                respond(&mut stream, &id, BIND_RESPONSE, code)?;
            }
            // The only extended request that gateways send is StartTLS.
            EXTENDED_REQUEST => {
                respond(&mut stream, &id, EXTENDED_RESPONSE, SUCCESS)?;
                let Stream::Plain(socket) = stream else { return Ok(()) };
                stream = Stream::accept_tls(socket, tls.clone())?;
            }
            _ => return Ok(()),
        }
    }
}

/// Records a bind and returns its result code.
fn bind(mut content: &[u8], is_tls: bool, log: &Log) -> io::Result<u8> {
    let (_version, name) = (read_element(&mut content)?, read_element(&mut content)?.1);
    let password = read_element(&mut content)?.1;
    log.add_text("ldap", &name, 0, Some(json!(is_tls)));
    let name = String::from_utf8_lossy(&name);
    let user = name.split(',').next().and_then(|first| first.split_once('=')).map_or("", |(_, user)| user);
    Ok(if password == format!("pw-{user}").as_bytes() { SUCCESS } else { INVALID_CREDENTIALS })
}

fn respond(stream: &mut Stream, id: &[u8], kind: u8, code: u8) -> io::Result<()> {
    let result = [element(ENUMERATED, &[code]), element(OCTET_STRING, b""), element(OCTET_STRING, b"")].concat();
    let message = [element(INTEGER, id), element(kind, &result)].concat();
    stream.write_all(&element(SEQUENCE, &message))?;
    stream.flush()
}

/// Returns an element in the basic encoding rules (BER). Its content must be shorter than 128 bytes.
fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    [&[tag, content.len() as u8], content].concat()
}

/// Reads one element. Returns its tag and its content.
fn read_element(reader: &mut impl Read) -> io::Result<(u8, Vec<u8>)> {
    let mut head = [0; 2];
    reader.read_exact(&mut head)?;
    let [tag, first] = head;
    let mut length = usize::from(first);
    if first > 127 {
        let mut bytes = vec![0; usize::from(first & 127)];
        reader.read_exact(&mut bytes)?;
        length = bytes.iter().fold(0, |length, &byte| length << 8 | usize::from(byte));
    }
    if length > MESSAGE_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut content = vec![0; length];
    reader.read_exact(&mut content)?;
    Ok((tag, content))
}
