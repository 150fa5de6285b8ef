//! `kafka-features`: prints and changes the feature levels of a cluster.
//!
//! The levels are read from an ApiVersions response and changed with UpdateFeatures (KIP-584). `version-mapping` and
//! `feature-dependencies` need no cluster.

use crate::commands::{Arguments, NotRun};
use crate::exit::ToolExit;
use crate::usage::Effect::{Destructive, Offline};
use crate::usage::Number::Integer;
use crate::usage::{
    BOOTSTRAP_CONTROLLER, BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionDeclaration, SHORT_HELP, Section, Usage, at_most_one,
    command, option, section, subject,
};
use crate::{Bootstrap, admin_at, failures, feature_levels, java_exceptions, print_line, style};
use ottla_client::client::failure::ClientError;
use ottla_client::client::{Client, To};
use ottla_client::peers::connection::versions_request;
use ottla_decisions::metadata::feature::METADATA_VERSION;
use ottla_format::features;
use ottla_format::features::FEATURES;
use ottla_messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use std::collections::BTreeMap;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla features",
    about: "Describe, upgrade and downgrade features such as metadata.version",
    sections: &[
        at_most_one("Connection", &[BOOTSTRAP_SERVER, BOOTSTRAP_CONTROLLER]),
        section("Options", &[COMMAND_CONFIG, SHORT_HELP]),
    ],
    commands: &[
        command("describe", "Print the supported levels and the current level of each feature", &[section("Options", &[
            option("--node-id <ID>", "The node to ask [default: any]").number(Integer),
            SHORT_HELP,
        ])]),
        command("upgrade", "Raise the levels of features", &[LEVELS, section("Options", &[DRY_RUN, SHORT_HELP])])
            .effect(Destructive),
        command("downgrade", "Lower the levels of features", &[LEVELS, DOWNGRADE]).effect(Destructive),
        command("disable", "Set features to level 0", &[
            section("Features", &[option("--feature <NAME>", "A feature; can be repeated")]),
            DOWNGRADE,
        ]).of(subject("<FEATURE>...", "--feature")).effect(Destructive),
        command("version-mapping", "Print the feature levels of a release. Needs no cluster", &[section("Options", &[
            option("--release-version <RELEASE>", "A release like 4.2 or 4.2-IV1 [default: 4.3-IV0]"),
            SHORT_HELP,
        ])]).effect(Offline),
        command("feature-dependencies", "Print what a feature level needs. Needs no cluster", &[section("Options", &[
            option("--feature <NAME=LEVEL>", "A feature and its level; can be repeated").required(),
            SHORT_HELP,
        ])]).effect(Offline),
    ],
    examples: &[
        ("Show the current levels", "ottla features describe"),
        ("Check whether the cluster can use all features of a release",
         "ottla features upgrade --release-version 4.3 --dry-run"),
        ("See which levels a release stands for", "ottla features version-mapping --release-version 4.3"),
    ],
    ..Usage::EMPTY
};

#[rustfmt::skip]
const LEVELS: Section = section("New levels", &[
    option("--release-version <RELEASE>", "Set all features to the levels of a release, such as 4.2 or 4.2-IV1"),
    option("--feature <NAME=LEVEL>", "Set the level of one feature; can be repeated"),
    option("--metadata <RELEASE>", "Deprecated: set only metadata.version"),
]);

const DRY_RUN: OptionDeclaration = option("--dry-run", "Only check whether the cluster would accept the change");

#[rustfmt::skip]
const DOWNGRADE: Section = section("Options", &[
    option("--unsafe", "Allow a downgrade that may lose metadata. The controller can still reject it"),
    DRY_RUN,
    SHORT_HELP,
]);

// Upgrade types of the UpdateFeatures request.
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let mistake = |message: &str| {
        ToolExit::failed(style::wording(
            format_args!("Command line error: {message}. Type --help for help."),
            style::with_help_hint(message),
        ))
    };
    let arguments = Arguments::parse(&USAGE, &arguments).map_err(|wrong| match wrong {
        NotRun::Mistake(wrong) => mistake(&wrong.message),
        wrong => wrong.into(),
    })?;
    match arguments.command {
        "version-mapping" => {
            print_line(feature_levels::mapping(arguments.text("--release-version")).map_err(ToolExit::failed)?);
            return Ok(());
        }
        "feature-dependencies" => return dependencies(&arguments.texts("--feature")).map_err(ToolExit::failed),
        _ => {}
    }
    let bootstrap = Bootstrap::new(
        arguments.text("--bootstrap-server"),
        arguments.text("--bootstrap-controller"),
    );
    let mut client = admin_at(&bootstrap.map_err(mistake)?, arguments.text("--command-config")).await?;
    let done = match arguments.command {
        "describe" => describe(&mut client, arguments.number("--node-id")).await,
        "disable" => disable(&mut client, &arguments).await,
        _ => change(&mut client, &arguments).await,
    };
    done.map_err(ToolExit::failed)
}

fn dependencies(wanted: &[&str]) -> Result<(), String> {
    for text in wanted {
        let (name, level) = feature_levels::name_and_level(text)?;
        let unsupported = format!("No feature:{name} with feature level {level}");
        print_line(feature_levels::dependencies(&name, level, &unsupported)?);
    }
    Ok(())
}

/// Prints the supported range and the finalized level of each feature, as `node` or any node reports them. A feature
/// that is not finalized has level 0.
async fn describe(client: &mut Client, node: Option<i32>) -> Result<(), String> {
    let to = match node {
        None => To::Anyone,
        Some(id) if id < 0 => return Err(format!("Invalid node id {id}: must be non-negative.")),
        Some(id) => To::Node(id),
    };
    let response = client.ask("describeFeatures", to, &versions_request()).await;
    let response = response.map_err(|failure| java_exceptions::exception(&failure))?;
    let finalized: BTreeMap<&str, i16> = response
        .finalized_features
        .iter()
        .map(|feature| (feature.name.as_str(), feature.max_version_level))
        .collect();
    let epoch = match response.finalized_features_epoch {
        ..0 => "-".to_owned(),
        epoch => epoch.to_string(),
    };
    let mut supported: Vec<_> = response.supported_features.iter().collect();
    supported.sort_by_key(|feature| feature.name.as_str());
    for feature in supported {
        let name = feature.name.as_str();
        let current = finalized.get(name).copied().unwrap_or(0);
        let [min, max, current] = [feature.min_version, feature.max_version, current].map(|level| shown(name, level));
        print_line(format_args!(
            "Feature: {name:<40}  SupportedMinVersion: {min:<15}  SupportedMaxVersion: {max:<15}  \
             FinalizedVersionLevel: {current:<15}  Epoch: {epoch}"
        ));
    }
    Ok(())
}

/// Formats a feature level. Levels of `metadata.version` are shown as release names.
fn shown(feature: &str, level: i16) -> String {
    match feature {
        METADATA_VERSION => match features::release_of_level(level) {
            Ok(release) => release.name().to_owned(),
            Err(_) => format!("UNKNOWN {level}"),
        },
        _ => level.to_string(),
    }
}

/// The wanted level of each feature.
type Levels = BTreeMap<String, i16>;

fn add(levels: &mut Levels, name: String, level: i16) -> Result<(), String> {
    match levels.insert(name.clone(), level) {
        None => Ok(()),
        Some(_) => Err(format!("Feature {name} was specified more than once.")),
    }
}

/// Returns the upgrade type for a downgrade. `--unsafe` allows one that may lose metadata.
fn downgrade(arguments: &Arguments) -> i8 {
    if arguments.has("--unsafe") {
        UNSAFE_DOWNGRADE
    } else {
        SAFE_DOWNGRADE
    }
}

/// Runs `disable`, which is a downgrade to level 0.
async fn disable(client: &mut Client, arguments: &Arguments) -> Result<(), String> {
    let mut levels = Levels::new();
    for name in arguments.texts("--feature") {
        add(&mut levels, name.to_owned(), 0)?;
    }
    update(client, arguments, &levels, downgrade(arguments)).await
}

/// Runs `upgrade` or `downgrade`. `--release-version` stands for the default levels of all features in that release.
async fn change(client: &mut Client, arguments: &Arguments) -> Result<(), String> {
    let upgrade = arguments.command == "upgrade";
    let kind = if upgrade { UPGRADE } else { downgrade(arguments) };
    let mut levels = Levels::new();
    let level_of = |name: &str| features::release_of_name(name, true).map_err(|error| error.0);
    if let Some(name) = arguments.text("--release-version") {
        if arguments.has("--metadata") || arguments.has("--feature") {
            return Err("Can not specify `release-version` with other feature flags.".to_owned());
        }
        let release = level_of(name)?;
        levels.insert(METADATA_VERSION.to_owned(), release.0);
        let all = FEATURES
            .iter()
            .map(|feature| (feature.name.to_owned(), feature.default_level(release)));
        // An upgrade to level 0 is invalid, because 0 disables a feature.
        levels.extend(all.filter(|(_, level)| !upgrade || *level > 0));
    }
    if let Some(name) = arguments.text("--metadata") {
        print_line(" `metadata` flag is deprecated and may be removed in a future release.");
        levels.insert(METADATA_VERSION.to_owned(), level_of(name)?.0);
    }
    for text in arguments.texts("--feature") {
        let (name, level) = feature_levels::name_and_level(text)?;
        add(&mut levels, name, level)?;
    }
    update(client, arguments, &levels, kind).await
}

/// Sends the levels and prints a line for each feature. Fails if any of them was refused.
async fn update(client: &mut Client, arguments: &Arguments, levels: &Levels, kind: i8) -> Result<(), String> {
    let action = arguments.command;
    if levels.is_empty() {
        return Err(format!("You must specify at least one feature to {action}"));
    }
    let dry = arguments.has("--dry-run");
    let updates = levels.iter().map(|(name, level)| FeatureUpdateKey {
        feature: name.as_str().into(),
        max_version_level: *level,
        upgrade_type: kind,
        allow_downgrade: kind != UPGRADE,
    });
    let request = UpdateFeaturesRequest {
        feature_updates: updates.collect(),
        validate_only: dry,
        ..UpdateFeaturesRequest::default()
    };
    let answer = client.admin(&request).await;
    // The cluster changes all features or none. Only older brokers return a result for each feature.
    let outcome = |name: &str| {
        let answer = answer.as_ref().map_err(ClientError::clone)?;
        ClientError::check(answer.error_code, answer.error_message.as_deref())?;
        let own = answer.results.iter().find(|result| result.feature == name);
        own.map_or(Ok(()), |own| {
            ClientError::check(own.error_code, own.error_message.as_deref())
        })
    };
    let mut failed = 0;
    for (name, level) in levels {
        let to = if action == "disable" {
            String::new()
        } else {
            format!(" to {level}")
        };
        match outcome(name) {
            Ok(()) => {
                let verb = if dry { "can be" } else { "was" };
                print_line(format_args!("{name} {verb} {action}d{to}."));
            }
            Err(failure) => {
                failed += 1;
                let verb = if dry { "Can not" } else { "Could not" };
                failures::report_openly(format_args!("{verb} {action} {name}{to}. {}", style::reason(&failure)));
            }
        }
    }
    if failed > 0 && style::is_kafka() {
        return Err(format!("{failed} out of {} operation(s) failed.", levels.len()));
    }
    Ok(())
}
