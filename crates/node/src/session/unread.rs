//! Counts the memory used by responses that clients have not read yet.
//!
//! A client that sends requests and never reads could otherwise fill the memory. While an account is over its limit,
//! `net/send.rs` disconnects clients that make it wait, and requests with large responses are delayed.

use ottla_system as system;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::sleep;

/// Interval at which `has_room` checks an overdrawn account.
const PAUSE: Duration = Duration::from_millis(50);
/// Maximum number of these intervals: together they take two seconds.
const MAX_PAUSES: usize = 40;

/// If an account holds this many times its limit, responses over `LARGE` bytes do not wait for slow clients any more.
const FAR_OVER: usize = 3;
const LARGE: usize = 1 << 20;

/// One kind of memory: how much of it is used by unread responses, and its limit.
pub struct Account {
    held: AtomicUsize,
    max: LazyLock<usize>,
}

/// The accounts of one node.
pub struct UnreadResponses {
    /// Memory of this node for responses that clients have not read.
    pub answers: Account,
    /// The same for clients that read slowly. They are counted separately, so that they are not disconnected because
    /// others read nothing.
    pub read_slowly: Account,
    /// Memory of the kernel for data that was sent to clients that have read nothing for a while. All sockets of the
    /// machine share this memory, and all slow down when it is used up.
    pub sockets: Account,
    /// Whether reads from remote storage lack memory. Responses hold some of that until they are sent.
    pub starves_remote_reads: AtomicBool,
}

impl Default for UnreadResponses {
    fn default() -> UnreadResponses {
        UnreadResponses {
            answers: Account::new(|| system::memory_budget(256 << 20)),
            read_slowly: Account::new(|| system::memory_budget(256 << 20)),
            sockets: Account::new(|| (system::memory_of_all_sockets() / 2).min(system::memory_budget(512 << 20))),
            starves_remote_reads: AtomicBool::new(false),
        }
    }
}

impl Account {
    fn new(max: fn() -> usize) -> Account {
        Account {
            held: AtomicUsize::new(0),
            max: LazyLock::new(max),
        }
    }

    /// Counts these bytes until the returned value is dropped.
    pub fn hold(&self, bytes: usize) -> UnreadBytes<'_> {
        self.held.fetch_add(bytes, Ordering::Relaxed);
        UnreadBytes { account: self, bytes }
    }

    /// Waits while the account is overdrawn, but not for long. Meanwhile clients that read nothing are disconnected,
    /// but those that read slowly are not.
    pub async fn has_room(&self) {
        for _ in 0..MAX_PAUSES {
            if !self.is_overdrawn() {
                return;
            }
            sleep(PAUSE).await;
        }
    }

    /// Whether more is counted than the limit allows. `hold` never refuses, so the callers have to check this.
    pub fn is_overdrawn(&self) -> bool {
        self.held.load(Ordering::Relaxed) > *self.max
    }
}

/// Bytes that count towards an account until this is dropped.
pub struct UnreadBytes<'a> {
    account: &'a Account,
    bytes: usize,
}

impl UnreadBytes<'_> {
    /// Whether these bytes must be given up at once, because they are many and the others are already far over the
    /// limit.
    pub fn is_unaffordable(&self) -> bool {
        let others = self.account.held.load(Ordering::Relaxed).saturating_sub(self.bytes);
        self.bytes > LARGE && others > FAR_OVER * *self.account.max
    }
}

impl Drop for UnreadBytes<'_> {
    fn drop(&mut self) {
        self.account.held.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_response_is_given_up_only_while_others_are_far_over_the_limit() {
        let account = Account::new(|| 10 << 20);
        let huge = account.hold(100 << 20);
        let (small, large) = (account.hold(1 << 10), account.hold(2 << 20));
        assert_eq!(
            [&huge, &small, &large].map(UnreadBytes::is_unaffordable),
            [false, false, true]
        );
        drop(huge);
        assert!(!large.is_unaffordable());
    }
}
