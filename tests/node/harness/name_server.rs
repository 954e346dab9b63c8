//! A name server whose records the tests change.

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::thread;

use hickory_resolver::proto::op::{Message, OpCode, ResponseCode};
use hickory_resolver::proto::rr::rdata::{A, NULL};
use hickory_resolver::proto::rr::{RData, Record};

use crate::harness::process::Node;

/// TTL of all records in seconds.
pub const TTL_S: u32 = 1;

/// The records of each name. Names without any do not exist.
type Records = Arc<Mutex<HashMap<String, Vec<RData>>>>;

/// A name server on a loopback port. Its thread runs until the test process ends.
pub struct NameServer {
    pub address: SocketAddr,
    records: Records,
}

impl NameServer {
    pub fn start() -> Self {
        let (socket, records) = (UdpSocket::bind("127.0.0.1:0").unwrap(), Records::default());
        let server = Self { address: socket.local_addr().unwrap(), records: records.clone() };
        thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((len, client)) = socket.recv_from(&mut query) {
                let _ = socket.send_to(&respond(&query[..len], &records), client);
            }
        });
        server
    }

    /// Gives a name an A record with a loopback address.
    pub fn add(&self, name: &str) {
        self.set(name, vec![RData::A(A(Ipv4Addr::LOCALHOST))]);
    }

    pub fn set(&self, name: &str, records: Vec<RData>) {
        self.records.lock().unwrap().insert(name.to_owned(), records);
    }

    pub fn remove(&self, name: &str) {
        self.set(name, Vec::new());
    }

    /// Makes all queries for a name fail.
    pub fn fail(&self, name: &str) {
        self.set(name, vec![RData::NULL(NULL::new())]);
    }

    /// Starts a node that uses this name server.
    pub fn node(&self) -> Node {
        Node::started([("dns_resolver", self.address.to_string())])
    }
}

fn respond(query: &[u8], records: &Records) -> Vec<u8> {
    let request = Message::from_vec(query).unwrap();
    let question = request.queries[0].clone();
    let name = question.name().to_ascii().to_ascii_lowercase();
    let mut response = Message::response(request.metadata.id, OpCode::Query);
    match records.lock().unwrap().get(name.trim_end_matches('.')).map_or(&[][..], Vec::as_slice) {
        [] => response.metadata.response_code = ResponseCode::NXDomain,
        [RData::NULL(_)] => response.metadata.response_code = ResponseCode::ServFail,
        records => {
            let asked = records.iter().filter(|record| record.record_type() == question.query_type());
            response
                .add_answers(asked.map(|record| Record::from_rdata(question.name().clone(), TTL_S, record.clone())));
        }
    }
    response.add_query(question);
    response.to_vec().unwrap()
}
