//! `cub`, `dub` and `ub`: checks that scripts around Confluent's images run before they start something.
//!
//! - `kafka-ready` waits for a number of brokers, `wait` for an open port, and `zk-ready` succeeds at once.
//! - `ensure` checks that a variable is set, and `path` that a file can be used.
//! - `listeners` prints the listeners that belong to advertised ones.
//! - `template` and `render-template` produce the broker's configuration.

use crate::settings as containers;
use crate::settings::confluent;
use crate::{Action, environment, secret};
use ottla_client::client::Client;
use ottla_client::client::settings::ClientSettings;
use ottla_config::Properties;
use ottla_system as system;
use ottla_system::Instant;
use ottla_tools::exit::ToolExit;
use ottla_tools::properties;
use std::error::Error;
use std::fs;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

/// Pause between attempts to reach a port or to find enough brokers.
const PAUSE: Duration = Duration::from_millis(100);

/// Runs the check that the first word names. The three programs are treated as one, so each accepts the checks of all.
pub fn run(words: &[String]) -> Result<Action, Box<dyn Error>> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        ["kafka-ready", ref rest @ ..] => ready(rest)?,
        ["ensure", name] => {
            let is_set = std::env::var_os(name).is_some_and(|value| !value.is_empty());
            is_set.then_some(()).ok_or_else(|| format!("{name} is required."))?;
        }
        ["path", path, wanted] => check(path, wanted)?,
        ["listeners", told] => println!("{}", containers::everywhere(told)),
        ["wait", host, port, seconds] => wait_for(host, port, seconds)?,
        ["template", template, file] => {
            fs::write(file, rendered(template)?).map_err(|error| format!("cannot write {file}: {error}"))?;
        }
        ["render-template", template] => print!("{}", rendered(template)?),
        // There is no ZooKeeper to wait for.
        ["zk-ready", ..] => {}
        _ => {
            return Err(format!(
                "usage: kafka-ready, ensure, path, listeners, wait or template; {} is not supported",
                words.join(" ")
            )
            .into());
        }
    }
    Ok(Action::Done(ExitCode::SUCCESS))
}

/// Checks that this process may read, write or execute a path. For any other `wanted`, the path only has to exist.
fn check(path: &str, wanted: &str) -> Result<(), Box<dyn Error>> {
    let access = match wanted {
        "writable" => rustix::fs::Access::WRITE_OK,
        "readable" => rustix::fs::Access::READ_OK,
        "executable" => rustix::fs::Access::EXEC_OK,
        _ => rustix::fs::Access::EXISTS,
    };
    rustix::fs::access(Path::new(path), access).map_err(|error| format!("{path} is not {wanted}: {error}").into())
}

/// Renders one of the image's own templates. Templates for loggers result in an empty text. The result is computed from
/// the environment, and no template is read. So a template file that really exists belongs to the user, and is refused.
fn rendered(template: &str) -> Result<String, Box<dyn Error>> {
    let name = Path::new(template).file_name().unwrap_or_default().to_string_lossy();
    if Path::new(template).exists() {
        Err(format!("{template}: custom templates are not supported").into())
    } else if name.contains("log4j") {
        Ok(String::new())
    } else if name == "kafka.properties.template" {
        Ok(containers::lines(
            &confluent::configure(&environment(), &secret)?.properties,
        ))
    } else {
        Err(format!("{template}: there is no such template").into())
    }
}

/// Waits until the port accepts connections.
fn wait_for(host: &str, port: &str, seconds: &str) -> Result<(), Box<dyn Error>> {
    let (port_number, seconds) = match (port.parse(), seconds.parse()) {
        (Ok(port), Ok(seconds)) => (port, Duration::from_secs(seconds)),
        _ => return Err("usage: wait HOST PORT SECONDS".into()),
    };
    let connect = async {
        while system::connect(host, port_number).await.is_err() {
            tokio::time::sleep(PAUSE).await;
        }
    };
    let found = run_here(async { tokio::time::timeout(seconds, connect).await })?;
    found.map_err(|_| format!("{host}:{port} is not reachable after {} seconds", seconds.as_secs()).into())
}

/// Runs a future to its end, in a new runtime on the current thread.
pub fn run_here<T>(work: impl Future<Output = T>) -> Result<T, Box<dyn Error>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start a thread: {error}"))?;
    let done = runtime.block_on(work);
    // Do not wait for host names that are still being looked up.
    runtime.shutdown_background();
    Ok(done)
}

/// `kafka-ready -b HOST:PORT BROKERS SECONDS`, with the arguments in any order. `-c FILE` names a file with client
/// properties. Waits until the cluster has at least that many brokers, and fails after that many seconds. Of the two
/// numbers, the brokers always come first.
pub fn ready(words: &[&str]) -> Result<(), Box<dyn Error>> {
    let usage = "usage: kafka-ready -b HOST:PORT BROKERS SECONDS";
    let mut servers = None;
    let mut numbers = Vec::new();
    let mut given = Properties::new();
    let mut rest = words.iter();
    while let Some(word) = rest.next() {
        match word.parse::<u32>() {
            Ok(number) => numbers.push(number),
            Err(_) if ["-b", "--bootstrap-servers"].contains(word) => servers = rest.next(),
            Err(_) if ["-c", "--config"].contains(word) => {
                let file = rest.next().ok_or(usage)?;
                given = properties::in_file(file).map_err(ToolExit::into_text)?;
            }
            // Skip other options and their values. The security protocol, for example, is in the file, too.
            Err(_) => drop(rest.next()),
        }
    }
    let (Some(servers), [brokers, seconds]) = (servers, &numbers[..]) else {
        return Err(usage.into());
    };
    let wanted = *brokers as usize;
    let timeout = Duration::from_secs(u64::from(*seconds));
    given.insert("default.api.timeout.ms".to_owned(), timeout.as_millis().to_string());
    let client = Client::new(ClientSettings::new(servers, &given, "kafka-ready")?);
    let found = run_here(wait(client, wanted, timeout))?;
    if found >= wanted {
        Ok(())
    } else {
        Err(format!("Expected {wanted} brokers but found only {found} after {seconds} seconds.").into())
    }
}

/// Waits until there are enough brokers or the time is over. Returns how many were found last.
async fn wait(mut client: Client, wanted: usize, timeout: Duration) -> usize {
    let until = Instant::now() + timeout;
    loop {
        let found = client.brokers("listNodes").await.map_or(0, |brokers| brokers.len());
        if found >= wanted || Instant::now() >= until {
            return found;
        }
        tokio::time::sleep(PAUSE).await;
    }
}
