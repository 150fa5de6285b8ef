//! Writes lines from a separate thread, so that callers do not have to wait for a slow reader.
//!
//! If a pipe or terminal is not read, a direct write would block, and a thread that logs would stop serving clients. So
//! lines wait in a bounded queue. When it is full, lines are dropped, and a notice with their number takes their place.

use crate::Instant;
use crate::locks::Mutex;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fd::BorrowedFd;
use rustix::io::Errno;
use std::collections::{BTreeMap, VecDeque};
use std::sync::mpsc;
use std::sync::mpsc::Sender;
use std::thread;
use std::thread::Thread;
use std::time::Duration;

/// Maximum number of bytes that wait to be written.
const MAX_BUFFERED_BYTES: usize = 1 << 20;
/// Memory for a line besides its text.
const PER_LINE: usize = 64;
/// If the reader has taken no line for this time, `finish` stops waiting.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A buffered output, such as standard error.
pub struct LineWriter {
    /// Name of the writing thread.
    name: &'static str,
    /// Returns the file descriptor to write to.
    to: fn() -> BorrowedFd<'static>,
    /// Called when the queue is empty. It may add lines, and returns when to call it again at the latest.
    on_idle: fn() -> Option<Duration>,
    queue: Mutex<Queue>,
}

struct Queue {
    entries: VecDeque<Entry>,
    /// Memory that the lines take, including `PER_LINE` for each. It is limited by `MAX_BUFFERED_BYTES`.
    size: usize,
    /// How many bytes each cause has in the queue. Causes without lines are left out.
    held: BTreeMap<u64, usize>,
    /// Receivers of these channels are notified of each written line. The channels are closed when the queue is empty.
    waiting: Vec<Sender<()>>,
    /// The writing thread. It is started with the first line.
    writer: Option<Thread>,
}

enum Entry {
    /// A line, and the number of the client that has caused it.
    Line(Vec<u8>, u64),
    /// Number of lines that were dropped.
    Lost(u64),
}

impl Queue {
    /// Adds a line. If the queue is full, the latest lines of the cause with the most lines are dropped, so that one
    /// client cannot push out messages about others.
    fn push(&mut self, line: Vec<u8>, cause: u64) {
        let size = line.len() + PER_LINE;
        while self.size + size > MAX_BUFFERED_BYTES {
            let own = self.held.get(&cause).copied().unwrap_or(0);
            let max = self.held.iter().max_by_key(|(_, held)| **held);
            match max {
                Some((largest, held)) if *held > own + size => self.lose_last_of(*largest),
                _ => return self.count_lost(),
            }
        }
        self.add(cause, size);
        self.entries.push_back(Entry::Line(line, cause));
    }

    fn add(&mut self, cause: u64, size: usize) {
        self.size += size;
        *self.held.entry(cause).or_default() += size;
    }

    fn take(&mut self, cause: u64, size: usize) {
        self.size -= size;
        if let Some(held) = self.held.get_mut(&cause) {
            *held -= size;
            if *held == 0 {
                self.held.remove(&cause);
            }
        }
    }

    /// Drops the latest line of this cause to make room, and counts it as lost.
    fn lose_last_of(&mut self, cause: u64) {
        let is_its = |entry: &Entry| matches!(entry, Entry::Line(_, of) if *of == cause);
        let Some(last) = self.entries.iter().rposition(is_its) else {
            return;
        };
        if let Some(Entry::Line(line, _)) = self.entries.remove(last) {
            self.take(cause, line.len() + PER_LINE);
        }
        // Merge adjacent counts of dropped lines, so that there are never more of them than lines.
        let behind = match self.entries.get(last) {
            Some(Entry::Lost(lost)) => *lost,
            _ => 0,
        };
        if let Some(Entry::Lost(lost)) = last.checked_sub(1).and_then(|before| self.entries.get_mut(before)) {
            *lost += behind;
            if behind > 0 {
                self.entries.remove(last);
            }
        }
        self.count_lost();
    }

    fn count_lost(&mut self) {
        match self.entries.back_mut() {
            Some(Entry::Lost(lost)) => *lost += 1,
            _ => self.entries.push_back(Entry::Lost(1)),
        }
    }

    /// The next line to write.
    fn next(&mut self) -> Option<Vec<u8>> {
        self.waiting.retain(|waits| waits.send(()).is_ok());
        match self.entries.pop_front() {
            None => {
                self.waiting.clear();
                None
            }
            Some(Entry::Line(line, cause)) => {
                self.take(cause, line.len() + PER_LINE);
                Some(line)
            }
            Some(Entry::Lost(lost)) => {
                let notice = format!("{lost} messages were lost here, because the output was not read in time");
                Some((crate::log_format::warning(notice) + "\n").into_bytes())
            }
        }
    }

    /// Puts back the rest of a line that could not be written.
    fn put_back(&mut self, rest: Vec<u8>) {
        self.add(0, rest.len() + PER_LINE);
        self.entries.push_front(Entry::Line(rest, 0));
        self.waiting.clear();
    }
}

impl LineWriter {
    pub const fn new(
        name: &'static str,
        to: fn() -> BorrowedFd<'static>,
        on_idle: fn() -> Option<Duration>,
    ) -> LineWriter {
        let queue = Mutex::new(Queue {
            entries: VecDeque::new(),
            size: 0,
            held: BTreeMap::new(),
            waiting: Vec::new(),
            writer: None,
        });
        LineWriter {
            name,
            to,
            on_idle,
            queue,
        }
    }

    /// Adds a line, which must include its line break, to the queue. `cause` identifies the client that has caused it,
    /// or is 0.
    pub fn leave(&'static self, line: Vec<u8>, cause: u64) {
        if cfg!(simulation) {
            // In a simulation, write at once. The test writes its own output between the lines.
            self.write(line);
            return;
        }
        let mut queue = self.queue.lock();
        queue.push(line, cause);
        if queue.writer.is_none() {
            queue.writer = self.start();
        }
        match &queue.writer {
            Some(writer) => writer.unpark(),
            None => {
                // No thread can be started, so write here. This may be the last message of the process.
                drop(queue);
                self.write_all();
            }
        }
    }

    fn start(&'static self) -> Option<Thread> {
        let writing = thread::Builder::new().name(self.name.to_owned()).spawn(|| {
            loop {
                self.write_all();
                (self.on_idle)().map_or_else(thread::park, thread::park_timeout);
            }
        });
        Some(writing.ok()?.thread().clone())
    }

    /// Writes the queue. If a write fails because the disk is full or the reader has gone, the rest is tried again with
    /// the next line.
    fn write_all(&self) {
        while let Some(line) = self.next() {
            if let Some(rest) = self.write(line) {
                self.queue.lock().put_back(rest);
                return;
            }
        }
    }

    /// Takes the next line. The lock is released before the line is written, so that other threads can add lines.
    fn next(&self) -> Option<Vec<u8>> {
        self.queue.lock().next()
    }

    /// Writes a line and waits until that is done. If it fails, returns the rest.
    fn write(&self, mut line: Vec<u8>) -> Option<Vec<u8>> {
        let to = (self.to)();
        while !line.is_empty() {
            match rustix::io::write(to, &line) {
                Ok(written) => drop(line.drain(..written)),
                Err(Errno::INTR) => {}
                // Another process that shares this file may have made it non-blocking.
                Err(Errno::AGAIN) => {
                    let _ = poll(&mut [PollFd::from_borrowed_fd(to, PollFlags::OUT)], None);
                }
                Err(_) => return Some(line),
            }
        }
        None
    }

    /// Waits until everything is written, but at most for `max`, and only while the reader keeps reading.
    pub fn finish(&self, max: Duration) {
        let (waits, written) = mpsc::channel();
        let mut queue = self.queue.lock();
        let Some(writer) = &queue.writer else { return };
        writer.unpark();
        queue.waiting.push(waits);
        drop(queue);
        let began = Instant::now();
        let left = || max.saturating_sub(began.elapsed());
        while !left().is_zero() && written.recv_timeout(left().min(TIMEOUT)).is_ok() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_lines_are_dropped_only_from_the_noisiest_source() {
        const LINE: usize = 1_000;
        let mut queue = Queue {
            entries: VecDeque::new(),
            size: 0,
            held: BTreeMap::new(),
            waiting: Vec::new(),
            writer: None,
        };
        for number in 0..10_000 {
            queue.push(vec![b'a'; LINE], 1);
            if number % 100 == 0 {
                queue.push(vec![b'b'; LINE], 2);
            }
            assert!(queue.size <= MAX_BUFFERED_BYTES);
        }
        let lines: Vec<_> = std::iter::from_fn(|| queue.next()).collect();
        let of = |letter| lines.iter().filter(|line| line[0] == letter).count();
        assert_eq!(of(b'b'), 100);
        let lost = lines.iter().filter(|line| line[0] == b'o').map(|line| {
            let text = String::from_utf8(line.clone()).unwrap();
            text.split(' ').nth(2).unwrap().parse::<usize>().unwrap()
        });
        assert_eq!(of(b'a') + lost.sum::<usize>(), 10_000);
        assert!(queue.held.is_empty() && queue.size == 0);
    }
}
