//! Signals that ask this process to stop.

use crate::{Next, Worker};
use rustix::process::Signal;
use std::io;
use std::io::Read;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// Resolves at SIGTERM or Ctrl-C. Signals are handled from this call on.
pub fn asked_to_stop() -> io::Result<impl Future<Output = ()>> {
    let signal = first_signal(false)?;
    Ok(async {
        signal.await;
    })
}

/// Like `asked_to_stop`, for tools. It also resolves when the terminal is closed, except under `nohup`, and returns the
/// number of the signal.
pub fn stop_signal() -> io::Result<impl Future<Output = u8>> {
    first_signal(!ignores_hangup())
}

fn first_signal(hears_hangup: bool) -> io::Result<impl Future<Output = u8>> {
    let listen =
        |kind| signal(kind).map_err(|error| io::Error::other(format!("cannot install signal handlers: {error}")));
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut hangup = hears_hangup.then(|| listen(SignalKind::hangup())).transpose()?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => 15,
            _ = interrupt.recv() => 2,
            Some(()) = async { hangup.as_mut()?.recv().await } => 1,
        }
    })
}

fn ignores_hangup() -> bool {
    // SAFETY: all zeros are a valid `sigaction`, and without a new action the call only fills in the current one.
    unsafe {
        let mut current: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut current) == 0 && current.sa_sigaction == libc::SIG_IGN
    }
}

/// Treats the end of standard input like SIGTERM. Standard input ends when the parent process dies, whatever the
/// reason.
pub fn stop_when_input_ends() -> io::Result<()> {
    let listen = || match io::stdin().read(&mut [0; 64]) {
        // The input itself is ignored.
        Ok(1..) => Next::After(Duration::ZERO),
        _ => {
            let own = rustix::process::getpid();
            // A process may always send signals to itself.
            let _ = rustix::process::kill_process(own, Signal::TERM);
            Next::Ends
        }
    };
    Worker::start("input", listen).map(drop)
}
