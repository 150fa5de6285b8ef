//! The program: reads the command line and runs what it asks for.
//!
//! Tools have already run when `cli::parse` returns. Only a broker or a local cluster is started here.
#![cfg_attr(schedules, allow(unused_imports))]

#[cfg(not(schedules))]
use ottla::{cli, local_cluster, run};
use ottla_system as system;
use ottla_system::{look_up_without_modules, standard_error};
use std::process::ExitCode;

/// Cargo builds this program for every integration test, even for the `schedules` test, which does not use it.
#[cfg(schedules)]
fn main() {}

#[cfg(not(schedules))]
fn main() -> ExitCode {
    look_up_without_modules();
    system::limit_arenas();
    let ended = match cli::parse(std::env::args_os()) {
        cli::Action::Start(options) => run::node(*options),
        cli::Action::Cluster(options) => local_cluster::run(*options),
        cli::Action::Done(code) => return code,
    };
    if let Err(line) = &ended {
        standard_error::write_line(&system::log_format::failure(format!("ottla: {line}")));
    }
    system::finish();
    ended.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
