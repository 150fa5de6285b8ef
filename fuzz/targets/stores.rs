//! Certificates, which strangers show, and the stores that hold them.

use ottla_tls::certificate::Certificate;
use ottla_tls::{jks, pkcs12};

/// That of the stores in `tests/key_stores/`.
const PASSWORD: &str = "store-secret";

pub fn stores(data: &[u8]) {
    if let Some(read) = Certificate::read(data) {
        let _ = (read.subject(), read.is_for("a.example"), read.is_for("127.0.0.1"));
    }
    // This format has no checksum, so a change is not detected.
    let _ = jks::read(data, None, PASSWORD);
    let _ = pkcs12::read(data, PASSWORD, PASSWORD);
}
