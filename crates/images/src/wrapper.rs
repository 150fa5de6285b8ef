//! `kafka.Kafka`, the program in `apache/kafka-native`: its commands `setup` and `start`, and `check`, which the
//! original does not have.
//!
//! The scripts in `packages/image/tree/etc/kafka/docker/` call them in this order: `check`, `setup`, `start`.

use crate::settings::apache;
use crate::{Action, environment, read_if_there, require_utf8, secret, server, write};
use ottla_config::broker::AUTO_FORMAT;
use ottla_config::properties;
use ottla_node::broker::startup_lines::StartupLines;
use ottla_tools::{server_properties, storage};
use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const FILE: &str = "server.properties";

/// Runs the command in the first word. `check` only validates the environment variables and prints the image's messages
/// about them.
pub fn run(words: &[String]) -> Result<Action, Box<dyn Error>> {
    // JVM properties like `-Dkey=value` may stand anywhere and are ignored. `-D FOLDER` is an option.
    let words: Vec<&str> = words
        .iter()
        .map(String::as_str)
        .filter(|word| !word.starts_with("-D") || *word == "-D")
        .collect();
    let option = |long: &str, short: &str| {
        let place = words.iter().position(|word| [long, short].contains(word));
        let next = place.and_then(|place| words.get(place + 1)).copied();
        let joined = || words.iter().find_map(|word| word.strip_prefix(long)?.strip_prefix('='));
        next.or_else(joined)
            .map(PathBuf::from)
            .ok_or_else(|| format!("argument {long}/{short} is required"))
    };
    match words.first().copied() {
        Some("check") => {
            let told = apache::complete(&mut environment(), &secret)?;
            told.iter().for_each(|line| println!("{line}"));
            Ok(Action::Done(ExitCode::SUCCESS))
        }
        Some("setup") => {
            let default = option("--default-configs-dir", "-D")?;
            let mounted = option("--mounted-configs-dir", "-M")?;
            setup(&default, &mounted, &option("--final-configs-dir", "-F")?)
        }
        Some("start") => server::prepare_broker(
            server_properties::read(&option("--config", "-C")?)?,
            StartupLines::Kafka,
        )
        .map(Action::from),
        _ => Err("usage: kafka-docker-wrapper [-h] {start,setup} ...".into()),
    }
}

/// Writes the node's configuration and formats its log dirs. `default`, `mounted` and `out` are the folders with the
/// image's own file, with the user's file, and for the result.
fn setup(default: &Path, mounted: &Path, out: &Path) -> Result<Action, Box<dyn Error>> {
    require_utf8()?;
    let mut environment = environment();
    apache::complete(&mut environment, &secret)?;
    let read = |folder: &Path| read_if_there(&folder.join(FILE));
    let default = read(default)?.unwrap_or_default();
    let text = apache::server_properties(&environment, read(mounted)?.as_deref(), &default);
    apache::check_security(&environment, &text)?;
    let file = out.join(FILE);
    write(&file, &text).map_err(|line| format!("error while preparing configs: {line}"))?;
    let given = properties::parse(&text).unwrap_or_default();
    let is_automatic = given
        .get(AUTO_FORMAT)
        .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    if is_automatic || !given.contains_key("process.roles") {
        // Such a node formats its log dirs when it starts.
        return Ok(Action::Done(ExitCode::SUCCESS));
    }
    let id = environment
        .get("CLUSTER_ID")
        .ok_or("CLUSTER_ID environment variable is not set.")?;
    let file = file.display().to_string();
    let format = ["format".to_owned(), format!("--cluster-id={id}"), "-c".to_owned(), file];
    Ok(Action::Done(storage::run(&format)))
}
