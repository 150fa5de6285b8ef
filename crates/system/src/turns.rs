//! Lets a task that never has to wait give way to other tasks.
//!
//! `tokio::task::yield_now` does that, too, but it wakes a second worker thread each time. That thread then watches the
//! sockets, and is woken by every packet of the busy client. With one fast producer this cost a quarter more CPU. Here
//! the task waits for an event that it has caused itself, so its own thread looks at the sockets, and wakes another
//! one only if there is work for it.

use std::io;
use std::os::fd::OwnedFd;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The event that busy tasks wait for. All tasks of one runtime can share it.
pub struct Turns {
    /// `None` if the system has no such events.
    event: Option<AsyncFd<OwnedFd>>,
}

impl Turns {
    /// Must be called on the runtime whose tasks will use it.
    pub fn for_this_runtime() -> Turns {
        // SAFETY: an `OwnedFd` stays open and the same for as long as `AsyncFd` owns it.
        let register = |event| unsafe { AsyncFd::register_with_interest(event, Interest::READABLE) }.ok();
        Turns {
            event: new_event().and_then(register),
        }
    }

    /// Returns once the runtime has looked for sockets and timers that are ready.
    pub async fn yield_turn(&self) {
        if let Some(event) = &self.event {
            // Makes the runtime forget the previous event. The counter is never read, because each write is reported
            // anyway.
            let _ = event.try_io(Interest::READABLE, |_| Err::<(), _>(io::ErrorKind::WouldBlock.into()));
            if rustix::io::write(event, &1u64.to_ne_bytes()).is_ok() && event.readable().await.is_ok() {
                return;
            }
        }
        tokio::task::yield_now().await;
    }
}

#[cfg(all(target_os = "linux", not(simulation)))]
fn new_event() -> Option<OwnedFd> {
    use rustix::event::{EventfdFlags, eventfd};
    if super::portable_io() {
        return None;
    }
    eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK).ok()
}

#[cfg(not(all(target_os = "linux", not(simulation))))]
fn new_event() -> Option<OwnedFd> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tokio::io::AsyncReadExt;
    use tokio::net::UnixStream;

    #[tokio::test]
    async fn a_socket_is_served_while_other_tasks_are_always_busy() {
        let turns = Arc::new(Turns::for_this_runtime());
        let (mut reading, writing) = UnixStream::pair().unwrap();
        let reader = Arc::new(tokio::spawn(async move { reading.read_u8().await.unwrap() }));
        tokio::task::yield_now().await;
        rustix::io::write(&writing, &[7]).unwrap();
        let busy = [(); 3].map(|()| {
            let turns = turns.clone();
            let reader = reader.clone();
            tokio::spawn(async move {
                for _ in 0..10 {
                    turns.yield_turn().await;
                }
                reader.is_finished()
            })
        });
        for task in busy {
            assert!(task.await.unwrap());
        }
    }
}
