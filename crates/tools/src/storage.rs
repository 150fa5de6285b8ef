//! `ottla storage …`: the options, texts and exit codes of Kafka's storage tool.
//!
//! The commands are `format`, `info`, `random-uuid`, `version-mapping` and `feature-dependencies`. This file checks the
//! options and prints; the module `format` writes the files.

use crate::commands::Arguments;
use crate::exit::ToolExit;
use crate::usage::{OptionDeclaration, SHORT_HELP, Usage, at_most_one, command, option, section};
use crate::{failures, feature_levels, java_exceptions, print_line, server_properties, short_forms, style};
use ottla_config::BrokerConfig;
use ottla_disk::storage::meta_properties;
use ottla_disk::storage::meta_properties::MetaProperties;
use ottla_format as format;
use ottla_format::features::FeatureOptions;
use ottla_format::{FormatError, Plan, World, features, plan, scram, voters};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla storage",
    about: "Format and inspect a node's log directories; generate a cluster id",
    sections: &[section("Options", &[SHORT_HELP])],
    commands: &[
        command("info", "Print a node's log directories, their ids and their problems", &[
            section("Options", &[CONFIG, SHORT_HELP]),
        ]),
        command("format", "Prepare a node's log directories for its first startup", &[
            section("Options", &[
                CONFIG,
                option("-t, --cluster-id <ID>", "The same id for all nodes, such as one from random-uuid").required(),
                option("-g, --ignore-formatted", "Skip log directories that are already formatted"),
                RELEASE,
                option("-f, --feature <NAME=LEVEL>", "A level that differs from the release's; can be repeated"),
                option("-S, --add-scram <CREDENTIAL>",
                    "An initial SCRAM user, as in 'SCRAM-SHA-256=[name=admin,password=secret]'; can be repeated"),
                SHORT_HELP,
            ]),
            at_most_one("Initial voters, for a controller without controller.quorum.voters", &[
                option("-s, --standalone", "This controller alone"),
                option("-N, --no-initial-controllers", "None, because this controller joins an existing quorum"),
                option("-I, --initial-controllers <VOTER,...>",
                    "These controllers, each as ID@HOST:PORT:DIRECTORY_ID. Use the same list on all of them"),
            ]),
        ]),
        command("version-mapping", "Print the feature levels of a release", &[
            section("Options", &[RELEASE, SHORT_HELP]),
        ]),
        command("feature-dependencies", "Print what a feature level needs", &[section("Options", &[
            option("-f, --feature <NAME=LEVEL>", "A feature and its level; can be repeated").required(),
            SHORT_HELP,
        ])]),
        command("random-uuid", "Print a new id for a cluster or a directory", &[section("Options", &[SHORT_HELP])]),
    ],
    examples: &[
        ("Generate a cluster id", "ottla storage random-uuid"),
        ("Format the first controller of a cluster",
         "ottla storage format --config server.properties --cluster-id \"$CLUSTER_ID\" --standalone"),
        ("Check a node's log directories", "ottla storage info --config server.properties"),
    ],
    ..Usage::EMPTY
};

const CONFIG: OptionDeclaration = option("-c, --config <FILE>", "The node's server.properties").required();
const RELEASE: OptionDeclaration = option(
    "-r, --release-version <RELEASE>",
    "Use the feature levels of a release like 4.2 [default: 4.3-IV0]",
);

pub const NAME: &str = "storage";

/// Runs the command as under Kafka's names, and returns the exit code.
pub fn run(arguments: &[String]) -> ExitCode {
    finish(expanded(arguments))
}

/// Runs the command as under the name `ottla`.
pub fn run_as_ottla(arguments: &[String]) -> ExitCode {
    style::use_ottla(NAME);
    finish(expanded(arguments).and_then(|words| short_forms::translate(&USAGE, &words)))
}

fn finish(words: Result<Vec<String>, ToolExit>) -> ExitCode {
    let done = words.and_then(|words| {
        let arguments = Arguments::parse(&USAGE, &words)?;
        World::with(|world| execute(&arguments, world)).map_err(ToolExit::failed)
    });
    done.unwrap_or_else(ToolExit::report)
}

/// Replaces each argument `@file` by the lines of that file.
fn expanded(arguments: &[String]) -> Result<Vec<String>, ToolExit> {
    let mut words = Vec::with_capacity(arguments.len());
    for word in arguments {
        match word.strip_prefix('@') {
            None => words.push(word.clone()),
            Some(file) => {
                let text = std::fs::read_to_string(file);
                let text =
                    text.map_err(|_| ToolExit::failed(format!("Could not read arguments from file '{file}'")))?;
                words.extend(text.lines().map(str::to_owned));
            }
        }
    }
    Ok(words)
}

/// Runs the parsed command. The last arm is `random-uuid`.
fn execute(arguments: &Arguments, world: &mut World<'_>) -> Result<ExitCode, String> {
    match arguments.command {
        "info" => {
            let (lines, code) = info(&configuration(arguments)?);
            lines.iter().for_each(print_line);
            if code != ExitCode::SUCCESS {
                failures::report_as_ottla("The log directories have problems.");
            }
            return Ok(code);
        }
        "format" => format(arguments, &configuration(arguments)?, world).map_err(|error| error.0)?,
        "version-mapping" => print_line(feature_levels::mapping(arguments.text("--release-version"))?),
        "feature-dependencies" => {
            for text in arguments.texts("--feature") {
                print_line(dependencies(text)?);
            }
        }
        _ => print_line(world.fresh_id()),
    }
    Ok(ExitCode::SUCCESS)
}

/// Reads and checks the file in `--config`.
fn configuration(arguments: &Arguments) -> Result<BrokerConfig, String> {
    let file = arguments.text("--config").ok_or("--config is needed")?;
    if !Path::new(file).exists() {
        return Err(java_exceptions::no_such_file(file));
    }
    server_properties::read(Path::new(file))
        .and_then(|given| server_properties::valid(&given))
        .map_err(|error| error.to_string())
}

/// Formats the log dirs. The options about the first voters belong to a dynamic quorum (KIP-853): they are refused if
/// `controller.quorum.voters` is set, and otherwise a controller needs one of them.
fn format(arguments: &Arguments, config: &BrokerConfig, world: &mut World<'_>) -> Result<(), FormatError> {
    let feature_options = feature_options(arguments, config)?;
    let initial = arguments.text("--initial-controllers");
    let standalone = arguments.has("--standalone");
    if !feature_options.dynamic_quorum && (initial.is_some() || standalone) {
        return Err(FormatError::new(
            "You cannot specify controller.quorum.voters and format the node with --initial-controllers or --standalone. \
             If you want to use dynamic quorum, please remove controller.quorum.voters and specify \
             controller.quorum.bootstrap.servers instead.",
        ));
    }
    let voters = match initial {
        Some(text) => Some(voters::parse(text)?),
        None if standalone => Some(vec![plan::standalone_voter(config, world)?]),
        None => None,
    };
    let said_so = arguments.has("--no-initial-controllers") || voters.is_some();
    if config.roles.controller && feature_options.dynamic_quorum && !said_so {
        return Err(FormatError::new(
            "Because controller.quorum.voters is not set on this controller, you must specify one of the following: \
             --standalone, --initial-controllers, or --no-initial-controllers.",
        ));
    }
    let cluster_id = arguments.text("--cluster-id").unwrap_or_default().to_owned();
    let mut plan = Plan::new(config, cluster_id, &feature_options)?;
    let credentials: Result<Vec<_>, _> = arguments
        .texts("--add-scram")
        .into_iter()
        .map(|text| scram::parse(text, world))
        .collect();
    plan.add_credentials(credentials?)?;
    plan.voters = voters;
    plan.ignore_formatted = arguments.has("--ignore-formatted");
    format::format_folders(&plan, world, &mut |line| print_line(line))
}

/// Reads the release and the feature levels with which a new cluster begins.
fn feature_options(arguments: &Arguments, config: &BrokerConfig) -> Result<FeatureOptions, FormatError> {
    let unstable = config.unstable_feature_versions();
    let release = arguments.text("--release-version");
    let given = arguments.texts("--feature").into_iter();
    let given = given.map(|text| feature_levels::name_and_level(text).map_err(FormatError));
    Ok(FeatureOptions {
        release: release
            .map(|name| features::release_of_name(name, unstable))
            .transpose()?,
        // A later level replaces an earlier one.
        levels: given.collect::<Result<_, _>>()?,
        unstable,
        dynamic_quorum: config.voters.is_empty(),
    })
}

/// Describes what a feature level like `group.version=1` depends on.
fn dependencies(text: &str) -> Result<String, String> {
    let Some((name, level)) = text.split_once('=') else {
        let expected = "Expected format: 'feature=version' (e.g. 'group.version=1')";
        return Err(format!("Invalid feature format: {text}. {expected}"));
    };
    let name = name.trim();
    let level = level.trim();
    let number = level
        .parse()
        .map_err(|_| format!("Invalid version format: {level} for feature {name}"))?;
    let unsupported = format!("Feature level {number} is not supported for feature {name}");
    feature_levels::dependencies(name, number, &unsupported)
}

/// Returns the lines of the command `info`, and its exit code, which is a failure if any log dir has a problem.
fn info(config: &BrokerConfig) -> (Vec<String>, ExitCode) {
    let mut folders: BTreeSet<&str> = config.log_dirs().iter().map(String::as_str).collect();
    folders.insert(config.metadata_log_dir());
    let (mut present, mut problems) = (Vec::new(), Vec::new());
    let mut first: Option<MetaProperties> = None;
    for folder in folders {
        let path = Path::new(folder);
        if !path.exists() {
            problems.push(format!("{folder} does not exist"))
        } else if !path.is_dir() {
            problems.push(format!("{folder} is not a directory"))
        } else {
            present.push(folder);
            problems.extend(problem(path, &mut first));
        }
    }
    let mut lines = titled(&present, "Found log directory:", "Found log directories:");
    if let Some(properties) = first {
        lines.extend([format!("Found metadata: {}", shown(&properties)), String::new()]);
    }
    lines.extend(titled(&problems, "Found problem:", "Found problems:"));
    (
        lines,
        if problems.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        },
    )
}

/// Describes the problem of a log dir, if it has one. Its cluster id and node id must equal those in `first`, which the
/// first readable dir sets.
fn problem(folder: &Path, first: &mut Option<MetaProperties>) -> Option<String> {
    let found = match meta_properties::read(folder) {
        Err(error) => {
            let path = folder.join(meta_properties::NAME);
            return Some(format!("Error loading {}: {error}", path.display()));
        }
        Ok(None) => return Some(format!("{} is not formatted.", folder.display())),
        Ok(Some(found)) => found,
    };
    let first = first.get_or_insert_with(|| found.clone());
    if first.cluster_id != found.cluster_id {
        return Some("Mismatched cluster IDs between storage directories.".to_owned());
    }
    (first.node_id != found.node_id).then(|| "Mismatched node IDs between storage directories.".to_owned())
}

/// Returns the entries indented below a title in the singular or plural, followed by an empty line. Returns nothing if
/// there are no entries.
fn titled(entries: &[impl std::fmt::Display], one: &str, many: &str) -> Vec<String> {
    let title = match entries.len() {
        0 => return Vec::new(),
        1 => one,
        _ => many,
    };
    let entries = entries.iter().map(|entry| format!("  {entry}"));
    std::iter::once(title.to_owned())
        .chain(entries)
        .chain([String::new()])
        .collect()
}

/// Formats the content of `meta.properties` like a Java map.
fn shown(properties: &MetaProperties) -> String {
    let directory = properties
        .directory_id
        .map(|id| format!("directory.id={id}, "))
        .unwrap_or_default();
    format!(
        "{{cluster.id={}, {directory}node.id={}, version=1}}",
        properties.cluster_id, properties.node_id
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn storage_options_are_accepted_in_short_and_long_forms() {
        let parse = |line: &str| {
            let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            Arguments::parse(&USAGE, &words)
        };
        for line in [
            "format -t X -c F -s",
            "format -t=X -c=F --standalone",
            "format --cluster-id=X --config=F -N -g -r=4.2",
            "format -tX -cF --ignore",
            "format --cluster-id X --config F --initial-controllers 1@h:1:x --ignore-formatted -S=a -S b -f a=1",
        ] {
            let arguments = parse(line).expect(line);
            assert_eq!(arguments.texts("--cluster-id"), ["X"], "{line}");
            assert_eq!(arguments.text("--config"), Some("F"), "{line}");
        }
        for line in [
            "format -c F",
            "format -t X",
            "format -t X -c F -s -N",
            "info",
            "feature-dependencies",
            "",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
