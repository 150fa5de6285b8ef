//! Runs a tool on a pseudoterminal.

use super::tool;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags, open};
use rustix::io::Errno;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::process::Child;

/// A tool that stays silent for this long fails its test instead of hanging it.
const TIMEOUT: Timespec = Timespec {
    tv_sec: 120,
    tv_nsec: 0,
};

/// Reading returns what the terminal shows. The tool is killed when this is dropped.
pub struct Terminal {
    screen: OwnedFd,
    tool: Child,
}

impl Terminal {
    pub fn run(line: &str) -> Terminal {
        let screen = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        grantpt(&screen).unwrap();
        unlockpt(&screen).unwrap();
        let name = ptsname(&screen, Vec::new()).unwrap();
        let device = || open(&name, OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty()).unwrap();
        let mut command = tool::command(line);
        command.stdin(device()).stdout(device()).stderr(device());
        let tool = command.spawn().unwrap();
        Terminal { screen, tool }
    }
}

impl Read for Terminal {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if poll(&mut [PollFd::new(&self.screen, PollFlags::IN)], Some(&TIMEOUT))? == 0 {
            return Err(io::ErrorKind::TimedOut.into());
        }
        match rustix::io::read(&self.screen, buffer) {
            // Linux reports the end of the tool in this way.
            Err(Errno::IO) => Ok(0),
            read => Ok(read?),
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.tool.kill();
        let _ = self.tool.wait();
    }
}
