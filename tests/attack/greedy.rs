//! Clients that send requests as fast as they can and never wait for a response.

use crate::stranger;
use crate::support::client::{Client, frame};
use crate::support::{Broker, Start, TestFolder, users};
use ottla_messages::api_versions_request::ApiVersionsRequest;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const CONNECTIONS: usize = 64;

/// Sends these bytes repeatedly on many connections until the test has ended, and reads all responses. It uses only one
/// thread, because the broker should be busy, not the machine.
fn send_all_the_time(broker: &Broker, bytes: &[u8], has_ended: &AtomicBool) {
    let connect = |_| {
        let stream = TcpStream::connect(broker.address()).unwrap();
        stream.set_nonblocking(true).unwrap();
        (stream, 0)
    };
    let mut connections: Vec<(TcpStream, usize)> = (0..CONNECTIONS).map(connect).collect();
    let mut answers = vec![0; 1 << 20];
    while !has_ended.load(Ordering::Relaxed) {
        for (stream, sent) in &mut connections {
            // Writing to a connection that the broker has closed fails and is ignored.
            while let Ok(written @ 1..) = stream.write(&bytes[*sent..]) {
                *sent = (*sent + written) % bytes.len();
            }
            let _ = stream.read(&mut answers);
        }
    }
}

/// Connects many clients at the same time, and returns how long it takes until all have their first response.
fn longest_first_answer(broker: &Broker) -> Duration {
    let came = Instant::now();
    let mut clients: Vec<Client> = (0..500).map(|_| broker.client()).collect();
    for client in &mut clients {
        client.ask(0, &ApiVersionsRequest::default()).unwrap();
    }
    for client in &mut clients {
        client.read_frame().unwrap();
    }
    came.elapsed()
}

#[test]
fn new_clients_are_served_beside_many_that_never_wait_for_an_answer() {
    let folder = TestFolder::make();
    let requests = frame(&ApiVersionsRequest::default(), 0, 1).repeat(2_000);
    for broker in [
        Start::on(&folder.join("open")).start(),
        users::broker(&folder.join("with-logins")).start(),
    ] {
        let has_ended = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| send_all_the_time(&broker, &requests, &has_ended));
            // By then the other clients' requests are queued.
            longest_first_answer(&broker);
            let waited = longest_first_answer(&broker);
            has_ended.store(true, Ordering::Relaxed);
            assert!(waited < stranger::TOO_LONG, "{waited:?}");
        });
    }
}
