//! A node that runs as a process of the program `ottla`, so that a kill is a real crash.

use ottla_config::BrokerConfig;
use ottla_node::broker::{Listening, NodeError};
use ottla_system::Tasks;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, waitid};
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{ChildStdout, Command};
use tokio::sync::watch;

/// A process from its start to its end. Dropping this kills it.
pub struct Process {
    pid: Pid,
    /// Set once the node listens, and closed when the process has ended.
    listening: watch::Receiver<Option<Listening>>,
    /// File that receives the node's warnings and errors.
    log: PathBuf,
    /// Length of the log file before this process started. Only what follows can explain a failed start.
    log_length_at_start: usize,
    _waiting: Tasks<()>,
}

impl Process {
    /// Passes all settings as `--override`. The `topics` are created once this many `brokers` have joined.
    pub fn start(program: &Path, config: &BrokerConfig, topics: &[String], brokers: usize) -> io::Result<Process> {
        let mut command = std::process::Command::new(program);
        command.args(
            config
                .given()
                .iter()
                .map(|(key, value)| format!("--override={key}={value}")),
        );
        command.args(topics.iter().map(|topic| format!("--topic={topic}")));
        command.args(config.is_temporary.then_some("--temporary-data"));
        let path = Path::new(config.metadata_log_dir()).with_extension("log");
        let log = File::options().create(true).append(true).open(&path)?;
        let log_length_at_start = usize::try_from(log.metadata()?.len()).unwrap_or(usize::MAX);
        command
            .arg(format!("--brokers-for-topics={brokers}"))
            // This pipe closes when the parent process dies, even by `kill -9`. The node then stops, too.
            .arg("--until-input-ends")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            // Ctrl-C must reach only the parent process, which then stops the nodes in the right order.
            .process_group(0);
        let mut child = Command::from(command).kill_on_drop(true).spawn()?;
        let pid = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        let (pid, output) = pid.zip(child.stdout.take()).ok_or(io::ErrorKind::BrokenPipe)?;
        let (report, listening) = watch::channel(None);
        let mut waiting = Tasks::new();
        waiting.spawn(async move {
            read_output(output, &report).await;
            let _ = child.wait().await;
        });
        Ok(Process {
            pid,
            listening,
            log: path,
            log_length_at_start,
            _waiting: waiting,
        })
    }

    /// If the process ends instead, the last line of its log tells why.
    pub async fn listening(&self) -> Result<Listening, Arc<NodeError>> {
        let listening = self
            .listening
            .clone()
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|it| it.clone());
        listening.ok_or_else(|| {
            let output = std::fs::read(&self.log).unwrap_or_default();
            let output = String::from_utf8_lossy(output.get(self.log_length_at_start..).unwrap_or_default());
            let reason = output.lines().last().unwrap_or("it exited without any output");
            NodeError::Failed(reason.trim_start_matches("ottla: ").to_owned()).into()
        })
    }

    pub fn has_ended(&self) -> bool {
        self.listening.has_changed().is_err()
    }

    pub async fn ended(&self) {
        let _ = self.listening.clone().wait_for(|_| false).await;
    }

    pub fn kill(&self) {
        self.signal(Signal::KILL);
    }

    pub fn ask_to_stop(&self) {
        self.signal(Signal::TERM);
    }

    pub fn pause(&self) {
        self.signal(Signal::STOP);
        // Wait until all threads have stopped. If this program dies, the kernel wakes only those nodes that have
        // already stopped; a node that stops later would never run again, and never end.
        let stopped_or_ended = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let _ = waitid(WaitId::Pid(self.pid), stopped_or_ended);
    }

    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    fn signal(&self, signal: Signal) {
        // The id of a process that has ended may belong to another one.
        if !self.has_ended() {
            let _ = rustix::process::kill_process(self.pid, signal);
        }
    }
}

/// Reads the output to its end, and reports the addresses in it.
async fn read_output(output: ChildStdout, report: &watch::Sender<Option<Listening>>) {
    let mut lines = BufReader::new(output).split(b'\n');
    let (mut http, mut registry_url) = (None, None);
    while let Ok(Some(line)) = lines.next_segment().await {
        let line = String::from_utf8_lossy(&line);
        registry_url = registry_url.or(line.strip_prefix("The schema registry is at ").map(str::to_owned));
        http = http.or(page_in(&line));
        let addresses = Vec::from_iter(addresses_in(&line));
        if !addresses.is_empty() {
            let lines = Vec::new();
            report.send_replace(Some(Listening {
                addresses,
                http,
                registry_url: registry_url.clone(),
                lines,
            }));
        }
    }
}

/// Finds the address in a line like `The web UI is at http://127.0.0.1:8080/ ...`.
fn page_in(line: &str) -> Option<SocketAddr> {
    line.strip_prefix("The web UI is at http://")?
        .split_once('/')?
        .0
        .parse()
        .ok()
}

/// Finds the addresses in a line like `... listens on 127.0.0.1:9092, 127.0.0.1:40001, data in ...`.
fn addresses_in(line: &str) -> impl Iterator<Item = SocketAddr> {
    let (_, told) = line.split_once(" listens on ").unwrap_or_default();
    told.split(", ").map_while(|address| address.parse().ok())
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
            assert_eq!(
                Vec::from_iter(addresses_in(line).map(|address| address.port())),
                ports,
                "{line}"
            );
        }
    }
}
