//! The app `shop` with one Machine in each of three regions, and the DNS records that Fly.io documents for it.
//!
//! A Machine answers with JSON that describes the request. With the request header `x-REGION`, the Machine of that
//! region answers with its value as `fly-replay` instead, or as the JSON form if it begins with a brace.
//! With `x-crash: REGION`, that Machine handles the request and closes the connection without a response.

use std::io::{BufReader, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use hickory_resolver::proto::rr::RData;
use hickory_resolver::proto::rr::rdata::{A, TXT};
use serde_json::{Map, Value, json};
use socket2::SockRef;

use crate::harness::backend::read_head;
use crate::harness::name_server::NameServer;
use crate::harness::process::Node;

pub struct FlyApp {
    pub names: NameServer,
    pub port: u16,
    /// Those of fra, iad and syd, with the ids `m-fra` and so on.
    pub machines: [Arc<Machine>; 3],
}

pub struct Machine {
    pub region: &'static str,
    pub ip: Ipv4Addr,
    listener: TcpListener,
    is_silent: AtomicBool,
    /// Whether the accepting thread has noticed `is_silent`.
    is_parked: AtomicBool,
    /// Whether the Machine answers all requests with 503.
    pub is_loading: AtomicBool,
    /// The connections that have carried a request.
    streams: Mutex<Vec<TcpStream>>,
    /// Number of the connections that have carried a request.
    pub connections: AtomicUsize,
    /// The bodies of the requests that the Machine has handled.
    pub bodies: Mutex<Vec<Vec<u8>>>,
}

impl FlyApp {
    pub fn start() -> Self {
        // Addresses that no other test process uses, so that one port is free on all.
        let ([_, high, middle, low], mut port) = (std::process::id().to_be_bytes(), 0);
        let machines = [(1, "fra"), (2, "iad"), (3, "syd")].map(|(number, region)| {
            let ip = Ipv4Addr::new(127, number << 6 | high, middle, low);
            let listener = TcpListener::bind((ip, port)).unwrap();
            port = listener.local_addr().unwrap().port();
            let (is_silent, is_parked, is_loading, streams, connections, bodies) = Default::default();
            let machine = Arc::new(Machine {
                region,
                ip,
                listener,
                is_silent,
                is_parked,
                is_loading,
                streams,
                connections,
                bodies,
            });
            let accepting = Arc::clone(&machine);
            thread::spawn(move || accepting.accept());
            machine
        });
        let app = Self { names: NameServer::start(), port, machines };
        app.publish(&["fra", "iad", "syd"]);
        app
    }

    /// Sets the records for the Machines that run.
    pub fn publish(&self, regions: &[&str]) {
        self.place(self.machines.each_ref().map(|machine| Some(machine.region).filter(|it| regions.contains(it))));
    }

    /// Sets the records with this region for each Machine; `None`: it is stopped. Ids and answers do not change.
    pub fn place(&self, regions: [Option<&str>; 3]) {
        let running = || self.machines.iter().zip(regions).filter_map(|(machine, region)| Some((machine, region?)));
        // In pieces, as a long text is sent.
        let text = |text: String| vec![RData::TXT(TXT::try_new(text.as_bytes().chunks(7)).unwrap())];
        let machines: Vec<_> = running().map(|(machine, region)| format!("m-{} {region}", machine.region)).collect();
        self.names.set("vms.shop.internal", text(machines.join(",")));
        self.names.set("regions.shop.internal", text(Vec::from_iter(regions.into_iter().flatten()).join(",")));
        for (machine, placed) in self.machines.iter().zip(regions) {
            let name = machine.region;
            let in_region = running().filter(|(_, region)| *region == name).map(|(it, _)| RData::A(A(it.ip)));
            self.names.set(&format!("{name}.shop.internal"), in_region.collect());
            self.names.set(&format!("m-{name}.vm.shop.internal"), Vec::from_iter(placed.map(|_| machine.ip.into())));
        }
        for name in ["shop.internal", "global.shop.internal"] {
            self.names.set(name, running().map(|(machine, _)| RData::A(A(machine.ip))).collect());
        }
    }

    /// Returns a node in fra that uses the app's name server. It is not started.
    pub fn node(&self) -> Node {
        Node::new([("dns_resolver", &*self.names.address.to_string()), ("region", "fra"), ("database", "embedded")])
    }

    /// Adds a service with these tags, and a route at `/{name}`.
    pub fn add_service(&self, node: &Node, name: &str, host: &str, tags: &[&str]) {
        node.admin_ok("POST", "/services", &json!({"name": name, "host": host, "port": self.port, "tags": tags}));
        node.admin_ok(
            "POST",
            &format!("/services/{name}/routes"),
            &json!({"name": name, "paths": [format!("/{name}")]}),
        );
    }

    pub fn address(&self, machine: usize) -> SocketAddr {
        (self.machines[machine].ip, self.port).into()
    }
}

impl Machine {
    /// A silent Machine answers no request, and no attempt to connect once its short queue is full.
    pub fn set_silent(&self, is_silent: bool) {
        self.is_silent.store(is_silent, SeqCst);
        SockRef::from(&self.listener).listen(if is_silent { 0 } else { 128 }).unwrap();
    }

    /// Closes all connections, and refuses new ones until `set_silent`. Not for the first Machine: the system has
    /// selected its port, and would select another.
    pub fn refuse(&self) {
        SockRef::from(&self.listener).shutdown(Shutdown::Read).unwrap();
        for stream in self.streams.lock().unwrap().drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Closes all connections and answers no attempt to connect, as a stopped Machine, until `set_silent`.
    pub fn stop(&self) {
        self.is_silent.store(true, SeqCst);
        self.refuse();
        while !self.is_parked.load(SeqCst) {
            thread::sleep(Duration::from_millis(5));
        }
        self.set_silent(true);
        // One connection fills the queue: this one, or that of a check.
        let _ = TcpStream::connect_timeout(&self.listener.local_addr().unwrap(), Duration::from_millis(200));
    }

    fn wait_while_silent(&self) {
        while self.is_silent.load(SeqCst) {
            thread::sleep(Duration::from_millis(20));
        }
    }

    fn accept(self: Arc<Self>) {
        for stream in self.listener.incoming() {
            if self.is_silent.load(SeqCst) {
                self.is_parked.store(true, SeqCst);
                self.wait_while_silent();
                self.is_parked.store(false, SeqCst);
            }
            let Ok(stream) = stream else {
                thread::sleep(Duration::from_millis(20));
                continue;
            };
            let machine = Arc::clone(&self);
            thread::spawn(move || machine.serve(BufReader::new(stream)));
        }
    }

    fn serve(&self, mut connection: BufReader<TcpStream>) -> Option<()> {
        let mut is_first = true;
        loop {
            let head = read_head(&mut connection)?;
            let is_probe = head.text.contains(" HTTP/1.0\r\n");
            if !is_probe && std::mem::take(&mut is_first) {
                self.connections.fetch_add(1, SeqCst);
                self.streams.lock().unwrap().push(connection.get_ref().try_clone().ok()?);
            }
            self.wait_while_silent();
            let mut body = vec![0; head.length as usize];
            connection.read_exact(&mut body).ok()?;
            let status = if self.is_loading.load(SeqCst) { 503 } else { 200 };
            if is_probe || status == 503 {
                let response = format!("HTTP/1.1 {status} \r\ncontent-length: 0\r\n\r\n");
                connection.get_mut().write_all(response.as_bytes()).ok()?;
                continue;
            }
            let mut shown = Map::from_iter([("region".to_owned(), self.region.into())]);
            for (name, value) in head.text.lines().filter_map(|line| line.split_once(": ")) {
                let earlier =
                    shown.get(&name.to_ascii_lowercase()).and_then(Value::as_str).map(|earlier| format!("{earlier}, "));
                shown.insert(name.to_ascii_lowercase(), (earlier.unwrap_or_default() + value).into());
            }
            let replay = shown.get(&format!("x-{}", self.region)).filter(|_| !shown.contains_key("fly-replay-failed"));
            let (fields, answer) = match replay.and_then(Value::as_str) {
                Some(json) if json.starts_with('{') => {
                    ("content-type: application/vnd.fly.replay+json".into(), json.into())
                }
                Some(header) => (format!("fly-replay: {header}\r\nfly-replay-cache: /*"), String::new()),
                None => {
                    self.bodies.lock().unwrap().push(body);
                    if shown.get("x-crash").is_some_and(|region| region == self.region) {
                        return connection.get_ref().shutdown(Shutdown::Both).ok();
                    }
                    ("content-type: application/json".to_owned(), Value::Object(shown).to_string())
                }
            };
            let response = format!("HTTP/1.1 200 OK\r\n{fields}\r\ncontent-length: {}\r\n\r\n{answer}", answer.len());
            connection.get_mut().write_all(response.as_bytes()).ok()?;
        }
    }
}
