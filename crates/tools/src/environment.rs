//! Finds the cluster for a command under the name `ottla` whose options do not name one.
//!
//! Under the names of Kafka's scripts, the tools ignore the environment and demand an address, as those do.

use crate::exit::ToolExit;
use crate::properties;
use std::path::Path;

pub const BOOTSTRAP_SERVER: &str = "OTTLA_BOOTSTRAP_SERVER";
pub const COMMAND_CONFIG: &str = "OTTLA_COMMAND_CONFIG";
/// The address of the broker that a plain `ottla` starts.
pub const DEFAULT_SERVER: &str = "localhost:9092";

/// What a command line says about the connection.
pub struct Given<'a> {
    pub has_address: bool,
    /// The file of client properties.
    pub file: Option<&'a str>,
}

/// The values for the connection options that a command line lacks.
#[derive(Default)]
pub struct Defaults {
    pub address: Option<String>,
    /// The variable or file that has the address.
    pub address_source: Option<String>,
    pub file: Option<String>,
}

impl Defaults {
    /// Options win over variables, so the address is the first of: `bootstrap.servers` in the file of an option, the
    /// variable, and `bootstrap.servers` in the file of the other variable. The default address is never combined with
    /// a file, because the file is probably meant for another cluster.
    ///
    /// # Errors
    ///
    /// Fails if the file does not exist.
    pub fn find(given: &Given<'_>) -> Result<Defaults, ToolExit> {
        let file = variable(COMMAND_CONFIG).filter(|_| given.file.is_none());
        for (source, file) in [("--command-config", given.file), (COMMAND_CONFIG, file.as_deref())] {
            if let Some(file) = file
                && let Err(error) = std::fs::metadata(file)
            {
                return Err(ToolExit::failed(format!("Cannot read {file} from {source}: {error}")));
            }
        }
        let mut defaults = Defaults {
            file,
            ..Defaults::default()
        };
        if given.has_address {
            return Ok(defaults);
        }
        let found = (given.file.and_then(address_in))
            .or_else(|| Some((variable(BOOTSTRAP_SERVER)?, BOOTSTRAP_SERVER.to_owned())))
            .or_else(|| address_in(defaults.file.as_deref()?));
        (defaults.address, defaults.address_source) = found.unzip();
        if given.file.is_none() && defaults.file.is_none() {
            defaults.address.get_or_insert_with(|| DEFAULT_SERVER.to_owned());
        }
        Ok(defaults)
    }

    /// Returns the options to add to the command line.
    pub fn options(&self) -> impl Iterator<Item = String> {
        let address = self
            .address
            .iter()
            .map(|address| format!("--bootstrap-server={address}"));
        address.chain(self.file.iter().map(|file| format!("--command-config={file}")))
    }
}

/// An empty variable counts as unset, so that `NAME= ottla …` switches it off for one command.
fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}

/// Returns `bootstrap.servers` and the name of the file. The tool reads the file again, and reports any error then.
fn address_in(file: &str) -> Option<(String, String)> {
    // A pipe, as in `--command-config <(…)`, can be read only once.
    if !Path::new(file).is_file() {
        return None;
    }
    let address = properties::in_file(file).ok()?.remove("bootstrap.servers")?;
    Some((address, file.to_owned()))
}
