//! Connections that stay open but transmit nothing any more, as after a firewall has dropped their state.

use crate::faults::Faults;
use crate::stranger;
use crate::support::client::Client;
use crate::support::roles::CLUSTER;
use crate::support::{Start, TestFolder, roles};
use ottla_messages::describe_quorum_request::DescribeQuorumRequest;
use ottla_messages::describe_quorum_response::DescribeQuorumResponse;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// A proxy for one port that can make all of its current connections silent, or close them.
pub struct Wire {
    pub port: u16,
    target: Arc<AtomicU16>,
    /// Connections with a lower number are silent.
    silent: Arc<AtomicUsize>,
    /// Both sides of each connection.
    opened: Arc<Mutex<Vec<[TcpStream; 2]>>>,
}

impl Wire {
    pub fn new() -> Wire {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let silent = Arc::new(AtomicUsize::new(0));
        let opened = Arc::new(Mutex::new(Vec::new()));
        let target = Arc::new(AtomicU16::new(0));
        let wire = Wire {
            port,
            target: target.clone(),
            silent: silent.clone(),
            opened: opened.clone(),
        };
        std::thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let Ok(far) = TcpStream::connect(("127.0.0.1", target.load(Ordering::SeqCst))) else {
                    continue;
                };
                let mut opened = opened.lock().unwrap();
                let number = opened.len();
                for (from, to) in [(&near, &far), (&far, &near)] {
                    let (from, to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                    let silent = silent.clone();
                    std::thread::spawn(move || pass(from, to, || number < silent.load(Ordering::SeqCst)));
                }
                opened.push([near, far]);
            }
        });
        wire
    }

    pub fn leads_to(&self, port: u16) {
        self.target.store(port, Ordering::SeqCst);
    }

    fn falls_silent(&self) {
        self.silent.store(self.opened.lock().unwrap().len(), Ordering::SeqCst);
    }

    pub fn close_all(&self) {
        for stream in self.opened.lock().unwrap().iter().flatten() {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

fn pass(mut from: TcpStream, mut to: TcpStream, is_silent: impl Fn() -> bool) {
    let mut bytes = vec![0; 1 << 16];
    while let Ok(read @ 1..) = from.read(&mut bytes) {
        if !is_silent() && to.write_all(&bytes[..read]).is_err() {
            return;
        }
    }
}

/// Settings for short broker sessions.
fn session(start: Start) -> Start {
    start
        .set("broker.session.timeout.ms", "3000")
        .set("broker.heartbeat.interval.ms", "500")
}

#[test]
fn a_broker_is_not_fenced_when_its_connections_to_the_controller_hang() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, CLUSTER, &["controller"]);
    roles::format(folder.path(), 1, CLUSTER, &["data"]);
    let wire = Wire::new();
    let advertised = format!("CONTROLLER://127.0.0.1:{}", wire.port);
    let controller = session(roles::controller(folder.path())).set("advertised.listeners", &advertised);
    let controller = controller.start();
    wire.leads_to(controller.port);
    let broker = session(roles::broker(Start::on(&folder.join("data")), 1, wire.port)).start();
    let mut client = broker.client();
    assert_eq!(client.create_topic("a", 1, &[]).unwrap(), 0);
    wire.falls_silent();
    let until = Instant::now() + Duration::from_secs(4);
    let began = Instant::now();
    assert_eq!(client.create_topic("b", 1, &[]).unwrap(), 0);
    assert!(began.elapsed() < Duration::from_secs(4), "{:?}", began.elapsed());
    let mut direct = broker.client();
    while Instant::now() < until {
        assert_eq!(direct.metadata().unwrap().brokers.len(), 1, "it is not fenced");
        std::thread::sleep(Duration::from_millis(20));
    }
    let (_, said) = controller.stop();
    assert!(!said.contains("is fenced"), "{said}");
}

#[test]
fn a_controller_with_a_slow_disk_answers_requests_and_fences_no_brokers() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, CLUSTER, &["controller"]);
    roles::format(folder.path(), 1, CLUSTER, &["data"]);
    let faults = Faults::new(folder.path());
    let controller = faults.under(session(roles::controller(folder.path()))).start();
    let broker = session(roles::broker(Start::on(&folder.join("data")), 1, controller.port)).start();
    let mut client = broker.client();
    faults.syncs_take(Duration::from_secs(4));
    let describe = |stranger: &mut Client| {
        let answer: DescribeQuorumResponse = stranger.call(2, &DescribeQuorumRequest::default()).unwrap();
        assert_eq!(answer.error_code, 0);
    };
    let create = || client.create_topic("a", 1, &[]).unwrap();
    let (waited, created) = stranger::asking(controller.address(), describe, create);
    assert_eq!(created, 0);
    assert!(faults.syncs() > 0);
    assert!(waited < stranger::TOO_LONG, "{waited:?}");
    assert_eq!(client.metadata().unwrap().brokers.len(), 1, "it is not fenced");
}
