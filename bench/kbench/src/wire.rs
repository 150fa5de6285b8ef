//! Encodes requests by hand. This costs so little that the broker is the bottleneck.

use crate::Args;
use std::io::{self, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

/// Errors that pass: the coordinator is loading, not available, or on another broker.
pub fn is_on_its_way(error: i16) -> bool {
    matches!(error, 14..=16)
}

/// Timeout of every request and wait, far longer than anything that is measured.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Builder for a request body.
#[derive(Default)]
pub struct Body(pub Vec<u8>);

impl Body {
    pub fn i8(mut self, v: i8) -> Body {
        self.0.push(v as u8);
        self
    }
    pub fn i16(mut self, v: i16) -> Body {
        self.0.extend(v.to_be_bytes());
        self
    }
    pub fn i32(mut self, v: i32) -> Body {
        self.0.extend(v.to_be_bytes());
        self
    }
    pub fn i64(mut self, v: i64) -> Body {
        self.0.extend(v.to_be_bytes());
        self
    }
    pub fn text(self, v: &str) -> Body {
        let mut body = self.i16(v.len() as i16);
        body.0.extend(v.as_bytes());
        body
    }
    pub fn bytes(self, v: &[u8]) -> Body {
        let mut body = self.i32(v.len() as i32);
        body.0.extend(v);
        body
    }
    /// Writes the length of a compact string or array as a varint. `n` is the length plus one; 0 is null.
    pub fn compact(mut self, mut n: u32) -> Body {
        while n >= 0x80 {
            self.0.push(n as u8 | 0x80);
            n >>= 7;
        }
        self.0.push(n as u8);
        self
    }
    pub fn compact_text(self, v: &str) -> Body {
        let mut body = self.compact(v.len() as u32 + 1);
        body.0.extend(v.as_bytes());
        body
    }
}

/// A response that is read field by field.
pub struct Answer {
    bytes: Vec<u8>,
    at: usize,
}

impl Answer {
    pub fn raw(&mut self, n: usize) -> &[u8] {
        self.at += n;
        &self.bytes[self.at - n..self.at]
    }
    pub fn i8(&mut self) -> i8 {
        self.raw(1)[0] as i8
    }
    pub fn i16(&mut self) -> i16 {
        i16::from_be_bytes(self.raw(2).try_into().unwrap())
    }
    pub fn i32(&mut self) -> i32 {
        i32::from_be_bytes(self.raw(4).try_into().unwrap())
    }
    pub fn i64(&mut self) -> i64 {
        i64::from_be_bytes(self.raw(8).try_into().unwrap())
    }
    pub fn text(&mut self) -> String {
        let n = self.i16().max(0) as usize;
        String::from_utf8_lossy(self.raw(n)).into()
    }
    pub fn bytes(&mut self) -> Vec<u8> {
        let n = self.i32().max(0) as usize;
        self.raw(n).to_vec()
    }
    /// Skips an array whose elements have `size` bytes, and returns their number.
    pub fn skip_array(&mut self, size: usize) -> usize {
        let n = self.i32().max(0) as usize;
        self.raw(n * size);
        n
    }
    pub fn compact(&mut self) -> u32 {
        let (mut n, mut shift) = (0, 0);
        loop {
            let b = self.i8() as u8;
            n |= u32::from(b & 0x7F) << shift;
            shift += 7;
            if b < 0x80 {
                return n;
            }
        }
    }
    pub fn compact_text(&mut self) -> String {
        let n = self.compact().max(1) as usize - 1;
        String::from_utf8_lossy(self.raw(n)).into()
    }
}

/// A connection to the broker.
pub struct Connection {
    stream: BufReader<TcpStream>,
    sent: i32,
    read: i32,
}

impl Connection {
    /// Connects, and retries until the broker listens.
    pub fn open(a: &Args) -> Connection {
        let until = Instant::now() + TIMEOUT;
        loop {
            match Connection::to(&a.broker) {
                Ok(connection) => return connection,
                Err(why) if Instant::now() > until => panic!("connect: {why}"),
                Err(_) => std::thread::sleep(Duration::from_millis(1)),
            }
        }
    }

    pub fn to(address: &str) -> io::Result<Connection> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Connection {
            stream: BufReader::new(stream),
            sent: 0,
            read: 0,
        })
    }

    /// Encodes a request that is sent later. Frames must be sent in the order in which they were made. Flexible
    /// requests have a header with tagged fields.
    pub fn frame(&mut self, key: i16, version: i16, flexible: bool, body: &Body) -> Vec<u8> {
        self.sent += 1;
        let head = Body::default().i16(key).i16(version).i32(self.sent).text("kbench");
        let head = if flexible { head.i8(0) } else { head };
        Body::default()
            .i32((head.0.len() + body.0.len()) as i32)
            .0
            .into_iter()
            .chain(head.0)
            .chain(body.0.iter().copied())
            .collect()
    }

    pub fn send(&mut self, frames: &[u8]) {
        self.stream.get_mut().write_all(frames).expect("send");
    }

    /// Lets the caller wait for responses on several connections.
    pub fn pollfd(&self) -> libc::pollfd {
        libc::pollfd {
            fd: self.stream.get_ref().as_raw_fd(),
            events: libc::POLLIN,
            revents: 0,
        }
    }

    /// Reads the next response and skips its header.
    pub fn receive(&mut self, flexible: bool) -> Answer {
        self.try_receive(flexible).expect("answer")
    }

    fn try_receive(&mut self, flexible: bool) -> io::Result<Answer> {
        let mut size = [0; 4];
        self.stream.read_exact(&mut size)?;
        let mut bytes = vec![0; u32::from_be_bytes(size) as usize];
        self.stream.read_exact(&mut bytes)?;
        self.read += 1;
        let mut answer = Answer { bytes, at: 0 };
        assert_eq!(answer.i32(), self.read, "the response has a wrong correlation id");
        if flexible {
            answer.i8();
        }
        Ok(answer)
    }

    /// Like `ask`, for a broker that may stop, and a version that is not flexible.
    pub fn try_ask(&mut self, key: i16, version: i16, body: &Body) -> io::Result<Answer> {
        let frame = self.frame(key, version, false, body);
        self.stream.get_mut().write_all(&frame)?;
        self.try_receive(false)
    }

    pub fn ask(&mut self, key: i16, version: i16, flexible: bool, body: &Body) -> Answer {
        let frame = self.frame(key, version, flexible, body);
        self.send(&frame);
        self.receive(flexible)
    }

    /// Waits until the group has a coordinator. The first request creates `__consumer_offsets`.
    pub fn find_coordinator(&mut self, group: &str) {
        retried(|| {
            let mut answer = self.ask(10, 2, false, &Body::default().text(group).i8(0));
            answer.i32();
            answer.i16()
        });
    }
}

/// Repeats a request while the coordinator is not ready.
pub fn retried(mut ask: impl FnMut() -> i16) {
    let until = Instant::now() + TIMEOUT;
    loop {
        match ask() {
            0 => return,
            error if is_on_its_way(error) && Instant::now() < until => std::thread::sleep(Duration::from_millis(1)),
            error => panic!("error {error}"),
        }
    }
}
