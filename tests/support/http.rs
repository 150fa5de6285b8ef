//! An HTTP client that sends exactly what a test tells it to, with one request per connection.

use crate::support::waiting::TIMEOUT;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};

/// The status and the body.
pub type Response = (u16, String);

#[track_caller]
pub fn get(address: impl ToSocketAddrs, path: &str) -> Response {
    exchange(address, &format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n")).unwrap()
}

/// The value of the first sample of `/metrics` that begins with this text.
#[track_caller]
pub fn metric(address: impl ToSocketAddrs, prefix: &str) -> u64 {
    let (_, text) = get(address, "/metrics");
    let sample = text.lines().find(|line| line.starts_with(prefix)).expect(prefix);
    sample.rsplit_once(' ').unwrap().1.parse().unwrap()
}

/// Makes a call such as `POST /reset`. Each of the headers ends with `\r\n`.
#[track_caller]
pub fn call(address: impl ToSocketAddrs, call: &str, headers: &str, body: &str) -> Response {
    exchange(address, &request(call, headers, body)).unwrap()
}

/// The text that `call` sends.
pub fn request(call: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!("{call} HTTP/1.1\r\n{headers}Content-Length: {length}\r\n\r\n{body}")
}

/// Sends this text, which need not be a valid request, and reads the response.
pub fn exchange(address: impl ToSocketAddrs, request: &str) -> io::Result<Response> {
    receive(send(address, request)?)
}

pub fn send(address: impl ToSocketAddrs, request: &str) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(request.as_bytes())?;
    Ok(stream)
}

/// Reads until the server closes the connection.
pub fn receive(stream: impl Read) -> io::Result<Response> {
    let text = io::read_to_string(stream)?;
    parse(&text).ok_or_else(|| io::Error::other(format!("not an HTTP response: {text:?}")))
}

pub fn parse(response: &str) -> Option<Response> {
    let (head, body) = response.split_once("\r\n\r\n")?;
    let (status, _) = head.strip_prefix("HTTP/1.1 ")?.split_once(' ')?;
    Some((status.parse().ok()?, body.to_owned()))
}
