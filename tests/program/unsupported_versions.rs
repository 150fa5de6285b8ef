//! The warning about a client that uses an unsupported version of an API.

use crate::support::{Start, TestFolder};
use std::io::Write;

#[test]
fn an_unsupported_version_is_logged_once_with_client_and_remedy() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let is_answered = |key: u8, version: u8, id: &str| {
        let length = id.len() as u8;
        let header = [0, 0, 0, 10 + length, 0, key, 0, version, 0, 0, 0, 1, 0, length];
        let mut client = broker.client();
        client.stream.write_all(&[&header, id.as_bytes()].concat()).unwrap();
        client.read_frame().is_ok()
    };
    assert!(is_answered(18, 99, "negotiating"));
    assert!((0..50).all(|number| !is_answered(0, 2, &format!("noisy-{number}"))));
    assert!((0..50).all(|_| !is_answered(1, 3, "Telegraf")));
    assert!(!is_answered(1, 99, "two\nlines"));
    let (_, log) = broker.stop();
    for (text, count) in [
        ("negotiating", 0),
        ("noisy", 5),
        ("\"Telegraf\" at 127.0.0.1:", 1),
        ("Fetch version 3 is not supported, only versions 4 to ", 1),
        ("Upgrade the client", 6),
        ("two\\nlines", 1),
        ("upgrade this broker", 1),
    ] {
        assert_eq!(log.matches(text).count(), count, "{text}: {log}");
    }
}
