//! Starts the nodes under test.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, fs, thread};

/// A running node. If the test has started it, it ends when this is dropped.
pub struct Server {
    pub address: String,
    child: Option<(Child, PathBuf)>,
}

impl Server {
    /// A node that already runs.
    pub fn external(address: String) -> Server {
        Server { address, child: None }
    }

    pub fn broker() -> Server {
        let folder = temporary("broker");
        let options = [
            "listeners=PLAINTEXT://127.0.0.1:0".to_string(),
            format!("log.dirs={}", folder.display()),
            "group.initial.rebalance.delay.ms=0".to_string(),
            "offsets.topic.num.partitions=2".to_string(),
        ];
        Server::start(folder, &options)
    }

    /// A broker with an exporter for the metrics of clients. Without one it does not advertise the telemetry APIs.
    pub fn with_telemetry() -> Server {
        let folder = temporary("telemetry");
        let options = [
            "listeners=PLAINTEXT://127.0.0.1:0".to_string(),
            format!("log.dirs={}", folder.display()),
            "ottla.telemetry.otlp.endpoint=http://127.0.0.1:1/v1/metrics".to_string(),
        ];
        Server::start(folder, &options)
    }

    /// A broker with ACLs, where the users in the scripts log in by PLAIN. `admin` is a super user.
    pub fn with_users() -> Server {
        let folder = temporary("users");
        let home = Path::new(env!("CARGO_MANIFEST_DIR"));
        let text = fs::read_to_string(home.join("access/server.properties")).unwrap();
        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let mut options: Vec<String> = lines.map(str::to_owned).collect();
        options.push("listeners=SASL_PLAINTEXT://127.0.0.1:0".to_string());
        options.push(format!("log.dirs={}", folder.display()));
        Server::start(folder, &options)
    }

    pub fn controller() -> Server {
        let folder = temporary("controller");
        let options = [
            "process.roles=controller".to_string(),
            "node.id=100".to_string(),
            "controller.listener.names=CONTROLLER".to_string(),
            "listeners=CONTROLLER://127.0.0.1:0".to_string(),
            // Required, but unused, because no other node connects.
            "controller.quorum.bootstrap.servers=127.0.0.1:1".to_string(),
            format!("log.dirs={}", folder.join("data").display()),
            // Longer than all scripts before the last one, which tests expired sessions.
            "broker.session.timeout.ms=12000".to_string(),
            "auto.leader.rebalance.enable=false".to_string(),
        ];
        format(&folder, &options, "4.3");
        Server::start(folder, &options)
    }

    /// A broker with ACLs at the first metadata version of Kafka 4.4. The scripts upgrade it.
    pub fn of_release_4_4() -> Server {
        let folder = temporary("release");
        let home = Path::new(env!("CARGO_MANIFEST_DIR"));
        let text = fs::read_to_string(home.join("kafka-4.4/server.properties")).unwrap();
        let own = [
            "process.roles=broker,controller",
            "node.id=1",
            "controller.listener.names=CONTROLLER",
            "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
            "controller.quorum.bootstrap.servers=127.0.0.1:1",
        ];
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let mut options: Vec<String> = lines.chain(own).map(str::to_owned).collect();
        options.push(format!("log.dirs={}", folder.join("data").display()));
        format(&folder, &options, "4.4-IV0");
        Server::start(folder, &options)
    }

    /// Uses a port chosen by the system. A port that was picked earlier might be taken by now.
    fn start(folder: PathBuf, options: &[String]) -> Server {
        let mut child = Command::new(binary())
            // The records in the scripts are years old, so the first retention check would delete them.
            .args(["--override", "log.initial.task.delay.ms=3600000"])
            .args(options.iter().flat_map(|option| ["--override", option]))
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the program starts");
        // The test harness captures `eprintln!`, so the node's log is shown only if the test fails.
        let log = BufReader::new(child.stderr.take().expect("piped")).lines();
        thread::spawn(move || log.map_while(Result::ok).for_each(|line| eprintln!("{line}")));
        let lines = BufReader::new(child.stdout.as_mut().expect("piped")).lines();
        let told = lines.map_while(Result::ok).find_map(|line| {
            let (_, after) = line.split_once(" listens on ")?;
            Some(after.split(',').next()?.trim().to_string())
        });
        Server {
            address: told.expect("the server listens"),
            child: Some((child, folder)),
        }
    }
}

/// Formats the log dirs of a node that is the only voter.
fn format(folder: &Path, options: &[String], release: &str) {
    fs::create_dir_all(folder).unwrap();
    let file = folder.join("server.properties");
    fs::write(&file, options.join("\n")).unwrap();
    let formatted = Command::new(binary())
        .args(["storage", "format", "--standalone", "-t", "xtzWWN4bTjitpL3kfd9s5g"])
        .args(["--release-version", release, "-c"])
        .arg(&file)
        .output()
        .unwrap();
    assert!(formatted.status.success(), "{formatted:?}");
}

fn temporary(what: &str) -> PathBuf {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    env::temp_dir().join(format!("ottla-protocol-tests-{}-{number}-{what}", std::process::id()))
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some((child, folder)) = &mut self.child {
            let _ = child.kill();
            let _ = child.wait();
            let _ = fs::remove_dir_all(folder);
        }
    }
}

/// The program that `OTTLA` names, or else the one in the directory of this test's profile. `cargo test` builds it
/// before it runs any test of the workspace, but tells its path only to the tests of its own package.
fn binary() -> PathBuf {
    if let Some(path) = env::var_os("OTTLA") {
        // Cargo runs tests in the directory of their package, but people name paths from the top of the workspace.
        return Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    }
    let test = env::current_exe().unwrap();
    let mut candidates = test.ancestors().map(|directory| directory.join("ottla"));
    let found = candidates.find(|path| path.is_file());
    found.expect("the program is missing: run `cargo build` first, or name it in OTTLA")
}
