use crate::environment::Defaults;
use crate::exit::ToolExit;
use crate::short_forms::Resolved;
use crate::usage::Usage;
use crate::{SHORT_NAMES, TOOLS};

/// Like `translate`, but it needs neither the environment nor the files that the options name.
pub fn translated(tool: &'static Usage, arguments: &[String]) -> Vec<String> {
    let resolved = Resolved::read(tool, arguments).unwrap();
    let needs_address = resolved.declared("--bootstrap-server").is_some() && !resolved.has("--bootstrap-server");
    resolved.arguments(&Defaults {
        address: needs_address.then(|| "a:1".to_owned()),
        ..Defaults::default()
    })
}

fn read(line: &str) -> Result<Resolved, String> {
    let mut words = line.split(' ').map(str::to_owned);
    let name = words.next().unwrap();
    let tool = TOOLS.iter().chain(SHORT_NAMES).find(|tool| tool.name == name).unwrap();
    Resolved::read(tool.usage, &Vec::from_iter(words)).map_err(ToolExit::into_text)
}

#[test]
fn words_become_the_options_of_kafkas_tool() {
    for (line, expected) in [
        ("topics list", "--list"),
        ("topics --list", "--list"),
        ("topics -list", "--list"),
        ("topics create t --partitions 6", "--partitions=6 --create --topic=t"),
        ("topics --partitions 6 create t", "--partitions=6 --create --topic=t"),
        ("topics describe --topic t", "--topic=t --describe"),
        ("topics --describe t", "--describe --topic=t"),
        ("topics create list", "--create --topic=list"),
        ("topics --create list", "--create --topic=list"),
        ("topics --topic list create", "--topic=list --create"),
        ("topics create -- -t", "--create --topic=-t"),
        ("consumer-groups delete a b", "--delete --group=a --group=b"),
        ("consumer-groups list --state stable", "--state=stable --list"),
        ("consumer-groups describe --state g", "--state --describe --group=g"),
        ("consumer-groups --state list", "--state --list"),
        ("consumer-groups validate-regex a.*", "--validate-regex=a.*"),
        (
            "consumer-groups reset-offsets g --shift-by -1",
            "--shift-by=-1 --reset-offsets --group=g",
        ),
        ("configs describe --user-defaults", "--user-defaults --describe"),
        ("reassign-partitions verify p", "--verify --reassignment-json-file=p"),
        ("consume t --from-beginning", "--from-beginning --topic=t"),
        ("transactions describe x", "describe --transactional-id=x"),
        (
            "features describe --bootstrap-server a:1",
            "--bootstrap-server=a:1 describe",
        ),
        ("features --node-id 1 desc", "describe --node-id=1"),
        ("cluster unregister 4 -ba:1", "unregister --bootstrap-server=a:1 --id=4"),
        (
            "cluster --bootstrap-s a:1 cluster-id",
            "cluster-id --bootstrap-server=a:1",
        ),
        (
            "producer-perf-test t --command-property a=1 b=2",
            "--command-property=a=1 --command-property=b=2 --topic=t",
        ),
    ] {
        let arguments = read(line).unwrap().arguments(&Defaults::default());
        assert_eq!(arguments.join(" "), expected, "{line}");
    }
}

#[test]
fn a_mistake_is_named() {
    for (line, expected) in [
        ("topics", "needs one of these commands: list, describe,"),
        ("topics lsit", "did you mean `ottla topics list`?"),
        ("topics orders", "its commands are list, describe,"),
        ("topics create", "`ottla topics create` needs <TOPIC>."),
        ("topics delete a b", "Unexpected argument 'b'"),
        ("topics delete a --topic b", "Unexpected argument 'a'"),
        (
            "consumer-groups describe g --delete",
            "describe and delete cannot be combined",
        ),
        ("consumer-groups reset-offsets g --topic a b", "Unexpected argument 'b'"),
        ("reassign-partitions verify --bootstrap-server a:1", "needs <FILE>"),
        ("topics --list --lsit", "did you mean --list?"),
        ("topics create --topic --partitions 1", "--topic needs a value"),
        ("topics create t --if-not-exists=false", "does not take a value"),
        ("consumer-groups describe", "needs <GROUP> or --all-groups."),
        ("produce --compression-codec gzip", "`ottla produce` needs <TOPIC>."),
        ("transactions decsribe x", "did you mean `ottla transactions describe`?"),
        ("features --unsafe describe", "Unknown option --unsafe."),
    ] {
        let message = read(line).err().expect(line);
        assert!(message.contains(expected), "{line}: {message}");
    }
}

#[test]
fn only_commands_that_can_lose_something_are_destructive() {
    for (line, expected) in [
        ("topics delete t", true),
        ("topics --delete --topic t", true),
        ("topics create delete", false),
        ("consumer-groups reset-offsets g --execute", true),
        ("consumer-groups reset-offsets g", false),
        ("share-groups delete-offsets g", true),
        ("streams-groups delete g", true),
        ("delete-records offsets.json", true),
        ("acls remove", true),
        ("acls add", false),
        ("cluster unregister 4", true),
        ("leader-election --election-type UNCLEAN", true),
        ("leader-election --election-type preferred", false),
        ("features downgrade", true),
        ("features downgrade --dry-run", false),
        ("transactions abort t", true),
    ] {
        assert_eq!(read(line).unwrap().is_destructive(), expected, "{line}");
    }
}
