//! The program: reads the command line and runs what it asks for.
//!
//! Tools have already run when `cli::parse` returns. Only a broker or a local cluster is started here.
#![cfg_attr(feature = "schedules", allow(unused_imports))]

#[cfg(not(feature = "schedules"))]
use ottla::{cli, local_cluster};
use ottla_base::config::loggers::Loggers;
use ottla_base::system;
use ottla_base::system::{look_up_without_modules, standard_error};
#[cfg(not(feature = "schedules"))]
use ottla_node::broker;
use ottla_node::logging::Logging;
use std::process::ExitCode;

/// Cargo builds this program for every integration test, even for the `schedules` test, which does not use it.
#[cfg(feature = "schedules")]
fn main() {}

#[cfg(not(feature = "schedules"))]
fn main() -> ExitCode {
    look_up_without_modules();
    let ended = match cli::parse(std::env::args_os()) {
        cli::Action::Start(wanted) => {
            // With `--memory`, `scratch` is the folder that holds the data: keep it until the broker has stopped.
            let cli::StartOptions {
                config,
                scratch: _kept,
                image_logging,
            } = *wanted;
            standard_error::tell_panics();
            let logging = Logging::start(None);
            for (logger, level) in &image_logging.levels {
                logging.set(logger, level);
            }
            broker::run(config, logging, image_logging.startup_lines).map_err(|error| error.to_string())
        }
        cli::Action::Cluster(feature_options) => local_cluster::run(feature_options),
        cli::Action::Done(code) => return code,
    };
    if let Err(line) = &ended {
        standard_error::tell(&format!("ottla: {line}"));
    }
    system::finish();
    ended.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
