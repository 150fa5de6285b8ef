//! Opens the ports of services that other images have and this one lacks, such as JMX or an HTTP proxy. Scripts
//! wait until such a port is open, or send a health check to it.
//!
//! A helper process (`ottla image ports`) holds the ports while the broker runs. Each connection gets at most one
//! response and is then closed.

use crate::administration::Cluster;
use crate::settings::redpanda;
use crate::{Action, http, utility};
use ottla_config::Properties;
use ottla_security::tls::client_security;
use ottla_system as system;
use ottla_system::{JoinHandle, SocketOptions, TcpListener, TcpStream};
use ottla_tls::Security;
use std::collections::VecDeque;
use std::error::Error;
use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;
use std::{fs, io};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

/// Time limit for each connection.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of connections to a port.
const MAX_CALLERS: usize = 64;

/// Size of one read.
const PIECE: usize = 1024;
/// Ports of Redpanda's services that this build lacks. They serve nothing, but some scripts wait until they are open.
pub const STUBS: &[u16] = if cfg!(feature = "schema-registry") {
    &[8082]
} else {
    &[8081, 8082]
};

/// Turns the bytes of a request into the response, on ports without the admin API.
type Responder = fn(&[u8]) -> String;

/// Start of the argument that names the brokers of the admin API.
const SERVERS: &str = "servers=";
/// Argument that makes the admin API require a login.
const GUARDED: &str = "guarded";
/// Start of each argument that names a superuser.
const SUPERUSER: &str = "superuser=";
/// Start of each argument that names an allowed host.
const HOST: &str = "host=";
/// Login for the brokers. It is an environment variable, because all users of the machine can see the arguments of a
/// command.
const LOGIN: &str = "OTTLA_ADMINISTRATION_LOGIN";

/// Opens the ports in a separate process, which ends with this one. With a cluster, that process also runs the admin
/// API.
pub fn open_in_child_process(ports: &[String], cluster: Option<&Cluster>) -> Result<(), String> {
    let failed = |error: io::Error| format!("the ports {} are not open: {error}", ports.join(", "));
    let mut command = Command::new(std::env::current_exe().map_err(failed)?);
    // The name of the program decides what it does, so the child must not keep a name like `rpk`.
    command.arg0("ottla").args(["image", "ports"]).args(ports);
    if let Some(cluster) = cluster {
        command.arg(format!("{SERVERS}{}", cluster.servers));
        command.args(cluster.is_guarded.then_some(GUARDED));
        command.args(cluster.superusers.iter().map(|name| format!("{SUPERUSER}{name}")));
        command.args(cluster.hosts.iter().map(|name| format!("{HOST}{name}")));
        let certificates = cluster.certificates.iter().flatten();
        command.args(certificates.map(|(key, value)| format!("{key}={value}")));
        command.envs(cluster.login.iter().map(|login| (LOGIN, login)));
    }
    let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut child = child.map_err(failed)?;
    // The child prints a line once it has opened the ports. Wait for that, so that they are open before the broker
    // starts.
    if let Some(told) = child.stdout.take() {
        BufReader::new(told).read_line(&mut String::new()).map_err(failed)?;
    }
    // The child process ends when its input is closed. Never drop the handle, so that this happens only when this
    // process ends.
    std::mem::forget(child);
    Ok(())
}

/// Runs `ottla image ports [IP:]PORT… [servers=HOST:PORT host=NAME… [guarded superuser=NAME…]]` until its input ends.
pub fn serve_until_input_ends(ports: &[String]) -> Result<Action, Box<dyn Error>> {
    system::stop_when_input_ends()?;
    let sockets = || {
        let open_one = |word: &String| match word.parse() {
            Ok(address) => open_at(address).ok(),
            Err(_) => open(word.trim().parse().ok()?).ok(),
        };
        // A port that is already in use belongs to the real service.
        let open = ports.iter().filter_map(open_one).collect();
        // The parent process waits for this line.
        println!("open");
        Ok(open)
    };
    let values = |prefix| {
        ports
            .iter()
            .filter_map(move |word| Some(word.strip_prefix(prefix)?.to_owned()))
    };
    let cluster = values(SERVERS).next().map(|servers| Cluster {
        servers,
        login: std::env::var(LOGIN).ok(),
        is_guarded: ports.iter().any(|word| word == GUARDED),
        superusers: values(SUPERUSER).collect(),
        hosts: values(HOST).collect(),
        certificates: certificates(ports),
    });
    serve(sockets, nothing_here, cluster.as_ref())
}

/// Reads arguments like `ssl.KEY=VALUE`, if there are any.
fn certificates(words: &[String]) -> Option<Properties> {
    let keys = words.iter().filter_map(|word| word.split_once('='));
    let keys = keys.filter(|(key, _)| key.starts_with("ssl."));
    let keys: Properties = keys.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    (!keys.is_empty()).then_some(keys)
}

/// Reads a text file. The error is a line for the user.
pub fn read(path: &str) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| format!("cannot read {path}: {error}"))
}

/// Returns the TLS settings of the admin API, with the certificates loaded, or `Security::None` for plain text.
pub fn security(cluster: Option<&Cluster>) -> Result<Security, Box<dyn Error>> {
    let Some(certificates) = cluster.and_then(|cluster| cluster.certificates.as_ref()) else {
        return Ok(Security::None);
    };
    let mut keys = certificates.clone();
    redpanda::read_files(&mut keys, read)?;
    keys.insert("security.protocol".to_owned(), "SSL".to_owned());
    Ok(client_security(&keys)?)
}

/// Answers connections until the process gets a signal to stop. `sockets` opens the ports; it is called inside the
/// runtime, after the signal handlers are installed. Only the port of the admin API can use TLS.
pub fn serve(
    sockets: impl FnOnce() -> Result<Vec<TcpListener>, Box<dyn Error>>,
    answer: Responder,
    cluster: Option<&Cluster>,
) -> Result<Action, Box<dyn Error>> {
    utility::run_here(async {
        let stop = system::asked_to_stop()?;
        let security = security(cluster)?;
        for socket in sockets()? {
            let is_administration = socket
                .local_addr()
                .is_ok_and(|address| !STUBS.contains(&address.port()));
            match cluster.filter(|_| is_administration) {
                Some(cluster) => system::spawn(http::serve(socket, cluster.clone(), security.clone())),
                None => system::spawn(accept(socket, answer)),
            };
        }
        stop.await;
        Ok(Action::Done(ExitCode::SUCCESS))
    })?
}

/// Listens on all IPv4 addresses of this machine.
pub fn open(port: u16) -> io::Result<TcpListener> {
    open_at(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)))
}

fn open_at(address: SocketAddr) -> io::Result<TcpListener> {
    let options = SocketOptions {
        backlog: 16,
        ..SocketOptions::default()
    };
    system::bind(address, options)
}

/// Accepts connections. Each has its own task, so that a silent client does not block others. If there are too many,
/// the oldest is closed.
async fn accept(socket: TcpListener, answer: Responder) {
    let mut callers = VecDeque::<JoinHandle<()>>::new();
    loop {
        let Ok((stream, _)) = socket.accept().await else {
            // Pause, so that a lasting error, such as a lack of file descriptors, does not become a busy loop.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        callers.retain(|caller| !caller.is_finished());
        if callers.len() >= MAX_CALLERS {
            callers.pop_front().inspect(JoinHandle::abort);
        }
        callers.push_back(system::spawn(async move {
            // If the client disconnects early, it needed only the open port.
            let _ = timeout(TIMEOUT, serve_connection(stream, answer)).await;
        }));
    }
}

/// Reads one request and sends its response. The first bytes that arrive count as the whole request, because they need
/// not be HTTP.
async fn serve_connection(mut socket: TcpStream, answer: Responder) -> io::Result<()> {
    let mut asked = [0; PIECE];
    let length = socket.read(&mut asked).await?;
    socket.write_all(answer(&asked[..length]).as_bytes()).await
}

/// Answers HTTP requests with 404. Clients of other protocols, such as JMX, get no answer.
fn nothing_here(asked: &[u8]) -> String {
    if asked.starts_with(b"GET ") {
        "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n".to_owned()
    } else {
        String::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn silent_http_connections_do_not_block_others() {
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = socket.local_addr().unwrap();
        let serving = system::spawn(accept(socket, nothing_here));
        let mut silent = Vec::new();
        for _ in 0..2 * MAX_CALLERS {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        let mut answer = String::new();
        let asked = timeout(TIMEOUT / 2, stream.read_to_string(&mut answer));
        assert!(asked.await.is_ok() && answer.starts_with("HTTP/1.1 404"), "{answer}");
        serving.abort();
    }
}
