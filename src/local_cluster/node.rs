//! One node of the cluster: its settings, and its current process.

use crate::local_cluster::links::{HOST, NodeAddress, Proxy};
use crate::local_cluster::page::Page;
use ottla_base::collections::CollectBTree;
use ottla_base::config::Properties;
use ottla_base::config::broker::{HTTP_CLIENT_LISTENER, HTTP_LISTENER};
use ottla_base::system;
use ottla_base::system::Instant;
use ottla_base::types::NodeId;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, waitid};
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};
use tokio::sync::watch;
use tokio::time::timeout_at;

/// A broker or a controller. Its process may be stopped and started again.
pub struct Node {
    pub id: NodeId,
    /// Port for clients; `None` for a controller. With 0, the operating system chooses.
    pub port: Option<u16>,
    /// The log dir, the settings that all nodes share, and the user's overrides. They win over the node's own settings.
    given: Properties,
    /// File that receives the node's warnings and errors.
    log: PathBuf,
    /// The proxy through which the other nodes reach this one.
    proxy: Proxy,
    /// `None` before the start and after `kill`. A process that has ended by itself stays here; see `runs`.
    process: Option<Child>,
    is_paused: bool,
}

/// A process that has started but does not serve yet.
pub struct Starting {
    id: NodeId,
    page: Page,
    /// The standard output of the process, where it reports its ports.
    says: BufReader<ChildStdout>,
    log: PathBuf,
    /// Length of the log file before this process started. Only what follows can explain a failed start.
    said_before: usize,
    place: Arc<watch::Sender<NodeAddress>>,
}

impl Node {
    pub fn new(id: NodeId, port: Option<u16>, proxy: Proxy, given: Properties, log: PathBuf) -> Node {
        Node {
            id,
            port,
            given,
            log,
            proxy,
            process: None,
            is_paused: false,
        }
    }

    /// The node's name at the start of a sentence for the user.
    pub fn name(&self) -> String {
        match self.port {
            Some(_) => format!("Broker {}", self.id),
            None if self.given.contains_key("controller.quorum.voters") => format!("Controller {}", self.id),
            None => format!("The controller, {},", self.id),
        }
    }

    /// The node's configuration. Its last listener is for the other nodes, which connect through the proxy (`Proxy`).
    pub fn settings(&self) -> Properties {
        let proxy = self.proxy.port;
        let own = match self.port {
            None => [
                ("process.roles", "controller".to_owned()),
                ("listeners", format!("CONTROLLER://{HOST}:0")),
                ("advertised.listeners", format!("CONTROLLER://{HOST}:{proxy}")),
            ]
            .to_vec(),
            Some(port) => [
                ("process.roles", "broker".to_owned()),
                ("listeners", format!("PLAINTEXT://localhost:{port},NODES://{HOST}:0")),
                (
                    "advertised.listeners",
                    format!("PLAINTEXT://localhost:{port},NODES://{HOST}:{proxy}"),
                ),
                ("inter.broker.listener.name", "NODES".to_owned()),
                (HTTP_LISTENER, format!("{HOST}:0")),
                // The page reaches the brokers as clients do, so an isolated broker does not make it wait.
                (HTTP_CLIENT_LISTENER, "PLAINTEXT".to_owned()),
            ]
            .to_vec(),
        };
        let id = ("node.id", self.id.to_string());
        let own = own.into_iter().chain([id]).map(|(key, value)| (key.to_owned(), value));
        own.chain(self.given.clone()).collect_btree()
    }

    /// Starts the process, and passes all settings as `--override`. The caller must await `Starting::serves`, because
    /// the proxy learns the node's port only there.
    pub fn start(&mut self, page: &Page) -> io::Result<Starting> {
        let mut command = std::process::Command::new(std::env::current_exe()?);
        for (key, value) in self.settings() {
            command.arg("--override").arg(format!("{key}={value}"));
        }
        let log = File::options().create(true).append(true).open(&self.log)?;
        let said_before = usize::try_from(log.metadata()?.len()).unwrap_or(usize::MAX);
        command
            // This pipe closes when the parent process dies, even by `kill -9`. The node then stops, too.
            .arg("--until-input-ends")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            // Ctrl-C must reach only the parent process, which then stops the nodes in the right order.
            .process_group(0);
        let mut process = Command::from(command).kill_on_drop(true).spawn()?;
        let says = process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        self.process = Some(process);
        self.is_paused = false;
        self.proxy.place.send_replace(NodeAddress::Coming);
        Ok(Starting {
            id: self.id,
            page: page.clone(),
            says: BufReader::new(says),
            log: self.log.clone(),
            said_before,
            place: self.proxy.place.clone(),
        })
    }

    /// Whether the process exists and has not ended. A paused process runs, too.
    pub fn runs(&mut self) -> bool {
        let process = self.process.as_mut();
        process.is_some_and(|process| matches!(process.try_wait(), Ok(None)))
    }

    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Sends SIGKILL and waits until the process is gone. Does nothing if there is no process.
    pub async fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            self.proxy.place.send_replace(NodeAddress::Nowhere);
            // Ignore an error: the process may have ended by itself.
            let _ = process.kill().await;
        }
    }

    /// Sends SIGTERM without waiting. A paused node is resumed, because it could not handle the signal otherwise.
    pub fn ask_to_stop(&mut self) {
        self.signal(Signal::TERM);
        self.pause(false);
    }

    /// Waits for the process to end, but only until the given time. Then kills it.
    pub async fn ended(&mut self, until: Instant) {
        if let Some(process) = &mut self.process {
            // The result does not matter: `kill` follows in any case.
            let _ = timeout_at(until, process.wait()).await;
        }
        self.kill().await;
    }

    /// Stops the process with SIGSTOP, or with `false` continues it with SIGCONT.
    pub fn pause(&mut self, pauses: bool) {
        let process = self.signal(if pauses { Signal::STOP } else { Signal::CONT });
        self.is_paused = pauses;
        // Wait until all threads have stopped. If this program dies, the kernel wakes only those nodes that have
        // already stopped; a node that stops later would never run again, and never end.
        if let Some(process) = process.filter(|_| pauses) {
            let stopped_or_ended = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            let _ = waitid(WaitId::Pid(process), stopped_or_ended);
        }
    }

    /// Sends a signal. Returns the process that received it, or `None` if the process has ended.
    fn signal(&self, signal: Signal) -> Option<Pid> {
        let id = self.process.as_ref().and_then(Child::id)?;
        let process = Pid::from_raw(i32::try_from(id).ok()?)?;
        // Ignore an error: the process may end at this very moment.
        let _ = rustix::process::kill_process(process, signal);
        Some(process)
    }
}

impl Starting {
    /// Waits until the node serves. Returns the port of its first listener, or the reason why the node did not start.
    pub async fn serves(mut self) -> Result<u16, String> {
        let mut line = String::new();
        while self.says.read_line(&mut line).await.is_ok_and(|read| read > 0) {
            let ports = ports_in(&line);
            // The first listener is for clients, the last for the other nodes. The controller has only one.
            if let (Some(first), Some(last)) = (ports.first(), ports.last()) {
                self.place.send_replace(NodeAddress::Port(*last));
                let first = *first;
                system::spawn(self.read_to_end());
                return Ok(first);
            }
            line.clear();
        }
        // The output has ended, so the process has, too. The last line of its log tells why.
        let said = std::fs::read(&self.log).unwrap_or_default();
        let said = String::from_utf8_lossy(said.get(self.said_before..).unwrap_or_default());
        let reason = said.lines().last().unwrap_or("it ended without a word");
        Err(reason.trim_start_matches("ottla: ").to_owned())
    }

    /// Reads the rest of the output, which would fill up the pipe otherwise. A broker's page is used from the line
    /// that announces it until the process ends.
    async fn read_to_end(self) {
        let (mut lines, mut http_port) = (self.says.split(b'\n'), None);
        while let Ok(Some(line)) = lines.next_segment().await {
            if let Some(port) = page_port_in(&String::from_utf8_lossy(&line)) {
                self.page.add(self.id, port);
                http_port = Some(port);
            }
        }
        if let Some(port) = http_port {
            self.page.remove(self.id, port);
        }
    }
}

/// Finds the port in a line like `The page is at http://127.0.0.1:8080/ ...`.
fn page_port_in(line: &str) -> Option<u16> {
    let (address, _) = line.strip_prefix("The page is at http://")?.split_once('/')?;
    address.parse::<SocketAddr>().ok().map(|address| address.port())
}

/// Finds the ports in a line like `... listens on 127.0.0.1:9092, 127.0.0.1:40001, data in ...`.
fn ports_in(line: &str) -> Vec<u16> {
    let (_, told) = line.split_once(" listens on ").unwrap_or_default();
    let addresses = told.split(", ").map_while(|address| address.parse::<SocketAddr>().ok());
    addresses.map(|address| address.port()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ports_of_a_node_are_read_from_its_output() {
        for (line, ports) in [
            (
                "Ottla node 1 listens on 127.0.0.1:9092, [::1]:4001, data in 1, 2",
                vec![9092, 4001],
            ),
            (
                "Ottla controller 100 listens on 127.0.0.1:4000, metadata in x",
                vec![4000],
            ),
            ("Formatted x", vec![]),
        ] {
            assert_eq!(ports_in(line), ports, "{line}");
        }
    }
}
