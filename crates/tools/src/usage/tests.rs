use crate::commands::Arguments;
use crate::options::Options;
use crate::usage::help::WIDTH;
use crate::usage::*;
use crate::{OWN_TOOLS, SHORT_NAMES, TOOLS, features, short_forms, storage};
use ottla_decisions::metadata::MetadataVersion;

fn tools() -> impl Iterator<Item = &'static Usage> {
    TOOLS
        .iter()
        .chain(SHORT_NAMES)
        .map(|tool| tool.usage)
        .chain([&storage::USAGE])
}

/// The help of each of Kafka's tools, and of each of their commands.
fn helps() -> impl Iterator<Item = Help> {
    tools().flat_map(|tool| {
        let commands = tool.commands.iter().map(Some).chain([None]);
        commands.flat_map(|command| [tool.help(command), tool.short_help(command)])
    })
}

/// Reads the examples from a help as a shell does. Each is the list of the words after the name of the tool.
fn examples_in(help: &str, name: &str) -> Vec<Vec<String>> {
    let text = help.split_once("\nExamples:\n").expect(name).1.replace("\\\n", "");
    let lines = text.lines().filter(|line| !line.starts_with("  # "));
    let examples = Vec::from_iter(lines.map(|line| {
        let words = line.split_once(&format!(" {name}")).expect(line).1.split_whitespace();
        let words = words.take_while(|word| *word != "<");
        Vec::from_iter(words.map(|word| word.trim_matches(['\'', '"']).to_owned()))
    }));
    assert!((2..=3).contains(&examples.len()), "{name} needs two or three examples");
    examples
}

/// Checks what `options.rs` leaves to the tool.
fn check_declared_rules(tool: &Usage, options: &Options) {
    let name = tool.name;
    assert!(options.others.is_empty(), "{name}: {:?}", options.others);
    for option in tool.options().filter(|option| option.is_required) {
        assert!(options.has(option.bare_name()), "{name} needs {}", option.name());
    }
    for section in tool.sections {
        let given = section.options.iter().filter(|option| options.has(option.bare_name()));
        let allowed = match section.choice {
            Choice::Any => 0..=usize::MAX,
            Choice::AtMostOne => 0..=1,
            Choice::ExactlyOne => 1..=1,
        };
        assert!(allowed.contains(&given.count()), "{name}: {}", section.title);
    }
}

#[test]
fn the_examples_of_kafkas_tools_are_valid() {
    for tool in tools() {
        for words in examples_in(&tool.help(None).to_string(), tool.name) {
            let words = short_forms::tests::translated(tool, &words);
            let parsed = if !tool.commands.is_empty() {
                Arguments::parse(tool, &words).map(drop).map_err(Into::into)
            } else if tool.options().any(|option| option.short_name() == Some("-h")) {
                Arguments::parse_alone(tool, &words).map(drop)
            } else {
                Options::parse(tool, &words).map(|options| check_declared_rules(tool, &options))
            };
            assert_eq!(parsed, Ok(()), "{} {words:?}", tool.name);
        }
    }
}

#[test]
fn the_examples_of_ottlas_tools_are_valid() {
    for tool in OWN_TOOLS {
        let help = (tool.command)().render_help().to_string();
        for words in examples_in(&help, &format!("ottla {}", tool.name)) {
            let parsed = (tool.command)().no_binary_name(true).try_get_matches_from(&words);
            assert!(parsed.is_ok(), "{words:?}: {parsed:?}");
        }
    }
}

#[test]
fn each_line_of_a_help_fits_the_width() {
    let mut texts = Vec::from_iter(helps().map(|help| help.to_string()));
    for tool in OWN_TOOLS {
        let tool = (tool.command)();
        let commands = tool.get_subcommands().chain([&tool]);
        texts.extend(commands.map(|command| command.clone().render_help().to_string()));
    }
    let lines = texts.iter().flat_map(|text| text.lines());
    let long = Vec::from_iter(lines.filter(|line| line.len() > WIDTH));
    assert!(long.is_empty(), "{long:#?}");
}

#[test]
fn no_option_is_declared_twice() {
    for usage in helps().map(Help::subject) {
        let mut names = Vec::from_iter(usage.options().flat_map(OptionDeclaration::names));
        names.sort_unstable();
        assert!(names.contains(&"--help"), "{}", usage.name);
        assert!(names.windows(2).all(|pair| pair[0] != pair[1]), "{names:?}");
    }
}

#[test]
fn the_help_names_the_release_of_a_new_cluster() {
    let default = format!("[default: {}]", MetadataVersion::DEFAULT.name());
    for tool in [&features::USAGE, &storage::USAGE] {
        let command = tool.commands.iter().find(|command| command.name == "version-mapping");
        assert!(tool.help(command).to_string().contains(&default), "{}", tool.name);
    }
}

#[test]
fn the_help_of_a_command_has_its_own_options_and_examples() {
    #[rustfmt::skip]
    const TOOL: Usage = Usage {
        name: "ottla lamp",
        sections: &[exactly_one("Lamp", &[option("--desk", ""), option("--ceiling", "")])],
        commands: &[command("on", "Switch it on", &[section("Options", &[
            option("-c, --colour <NAME>", "The colour").required(),
            option("--dim [PERCENT]", "Less light").only_in_ottla(),
        ])])],
        examples: &[("Read", "ottla lamp --desk on -c white"), ("Sleep", "ottla lamp --desk off")],
        ..Usage::EMPTY
    };
    let expected = "\
Switch it on

Usage: ottla lamp [OPTIONS] <--desk|--ceiling> on [OPTIONS] --colour <NAME>

Options:
  -c, --colour <NAME>  The colour
      --dim [PERCENT]  Less light [only in Ottla]

Examples:
  # Read
  ottla lamp --desk on -c white";
    assert_eq!(TOOL.help(TOOL.commands.first()).to_string(), expected);
}

#[test]
fn each_subject_names_declared_options() {
    for usage in helps().map(Help::subject) {
        let subjects = usage.options().filter_map(|option| option.subject).chain(usage.subject);
        for name in subjects.flat_map(|subject| subject.alternative.into_iter().chain([subject.option])) {
            assert!(
                usage.options().any(|option| option.name() == name),
                "{}: {name}",
                usage.name
            );
        }
    }
}
