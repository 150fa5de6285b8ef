//! Hands the commands of container images to `ottla_images`, and adds this program's options to their brokers.

use crate::cli::{Action, explain, start, testing};
use crate::run::StartOptions;
use ottla_images::{Action as ImageAction, Broker};
use ottla_node::broker::startup_lines::StartupLines;
use std::error::Error;
use std::ffi::OsString;
use std::process::ExitCode;

/// Returns `None` if the command line is not one of an image.
pub fn answer(arguments: &[OsString]) -> Option<Action> {
    let action = match ottla_images::answer(arguments)? {
        ImageAction::Start(broker) => options(*broker).map(Action::Start),
        ImageAction::StartWithArguments(arguments) => server_start(arguments),
        ImageAction::Done(code) => Ok(Action::Done(code)),
    };
    Some(action.unwrap_or_else(|error| {
        eprintln!("{}", ottla_system::log_format::failure(error));
        Action::Done(ExitCode::FAILURE)
    }))
}

/// `kafka-server-start`. The packages have this command, too.
fn server_start(arguments: Vec<String>) -> Result<Action, Box<dyn Error>> {
    let arguments = arguments.into_iter().chain(testing::words_of_environment());
    let matches = match start::command().no_binary_name(true).try_get_matches_from(arguments) {
        Ok(matches) => matches,
        Err(error) => return Ok(Action::Done(explain(error))),
    };
    let (given, scratch) = start::unchecked_properties(&matches)?;
    // Compose files and test modules start an image with ZooKeeper, and want a cluster of its own.
    if !ottla_images::is_inside() {
        start::refuse_zookeeper(&given)?;
    }
    let mut options = options(ottla_images::prepare_broker(given, StartupLines::Kafka)?)?;
    options.config.is_temporary = scratch.is_some();
    options.scratch = scratch;
    options.tests = testing::options(&matches);
    start::require_formatted(&matches, &options.config)?;
    Ok(Action::Start(options))
}

fn options(broker: Broker) -> Result<Box<StartOptions>, Box<dyn Error>> {
    Ok(Box::new(StartOptions {
        config: broker.config,
        scratch: None,
        image_logging: broker.logging,
        tests: testing::of_environment()?,
    }))
}
