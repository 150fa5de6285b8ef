//! Starts three brokers inside of this program, and controls them. Run it with `cargo run --example embedded`.
//!
//! A test does the same, and gives `bootstrap_servers` to the code that it tests.

use ottla::{Cluster, Error, Fault};
use std::time::Duration;

fn main() -> Result<(), Error> {
    let kafka = Cluster::builder()
        .brokers(3)
        .topic("orders:2")
        .test_controls()
        .start()?;
    println!("bootstrap.servers={}", kafka.bootstrap_servers());

    // The next batch for `orders` is written, but its producer gets no response.
    let rule = kafka.inject(Fault::disconnect_after().api("Produce").topic("orders"))?;
    println!("hits: {}", rule.hits()?);

    kafka.move_leader("orders", 0, Some(2))?;
    kafka.kill(2)?;
    kafka.restart(2)?;

    // All records are a week older now, and retention has run.
    kafka.advance_clock(Duration::from_secs(7 * 24 * 3600))?;

    // The next test gets an empty `orders`, and no faults.
    kafka.clear()
}
