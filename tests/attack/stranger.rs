//! An unrelated client that must be served during an attack ("stranger").

use crate::support::client::Client;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Longest acceptable wait of an unrelated client. Even a busy machine stays below it, while quadratic code or a held
/// lock takes far longer.
pub const TOO_LONG: Duration = Duration::from_secs(3);

/// Runs an attack while an unrelated client requests metadata repeatedly. Returns the longest wait of that client and
/// the result of the attack.
pub fn beside<T>(address: (&'static str, u16), attack: impl FnOnce() -> T) -> (Duration, T) {
    let ask = |client: &mut Client| drop(client.metadata().unwrap());
    asking(address, ask, attack)
}

/// Like `beside`, but the unrelated client sends another request.
pub fn asking<T>(
    address: (&'static str, u16),
    ask: impl Fn(&mut Client) + Sync,
    attack: impl FnOnce() -> T,
) -> (Duration, T) {
    asking_as(|| Client::connect(address).unwrap(), ask, attack)
}

/// Like `asking`, but the unrelated client connects in another way.
pub fn asking_as<T>(
    come: impl Fn() -> Client + Sync,
    ask: impl Fn(&mut Client) + Sync,
    attack: impl FnOnce() -> T,
) -> (Duration, T) {
    let ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let asking = scope.spawn(|| {
            let mut client = come();
            let mut longest = Duration::ZERO;
            while !ended.load(Ordering::Relaxed) {
                let began = Instant::now();
                ask(&mut client);
                longest = longest.max(began.elapsed());
                std::thread::sleep(Duration::from_millis(5));
            }
            longest
        });
        let result = catch_unwind(AssertUnwindSafe(attack));
        ended.store(true, Ordering::Relaxed);
        (asking.join().unwrap(), result.unwrap())
    })
}
