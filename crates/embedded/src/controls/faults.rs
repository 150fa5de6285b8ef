//! The calls for rules, the journal and chaos.

use crate::controls::Answer;
use crate::controls::input::{Input, Refusal};
use crate::faults::{APIS, Action, ActiveRule, Api, Entry, Fault, Faults, Rule, Selector, Target, When};
use crate::nodes::Nodes;
use compact_str::CompactString;
use ottla_system as system;
use ottla_text::json::Json;
use ottla_types::{ErrorCode, NodeId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// A connection is closed anyway if a request takes longer than `connections.max.idle.ms`, which has this default.
const MAX_DELAY_MS: u64 = 600_000;
/// Larger numbers are not exact in JavaScript.
const MAX_NUMBER: u64 = (1 << 53) - 1;
/// How many requests are shown if a rule was not hit.
const MAX_CLOSEST: usize = 3;

fn faults(nodes: &Nodes) -> Result<&Faults, Refusal> {
    nodes
        .faults
        .as_deref()
        .ok_or_else(|| Refusal::new(409, "The test controls are off"))
}

pub fn add(nodes: &Nodes, input: &Input) -> Answer {
    Ok(describe(&*faults(nodes)?.add(rule(input, &nodes.broker_ids())?)?))
}

pub fn list(nodes: &Nodes) -> Answer {
    Ok(Json::of([(
        "faults",
        faults(nodes)?.rules().iter().map(|rule| describe(rule)).collect(),
    )]))
}

/// Answers with the removed rule, or with all.
pub fn remove(nodes: &Nodes, id: Option<&str>) -> Answer {
    let active = id.map(|id| find(nodes, id)).transpose()?;
    let removed = active
        .as_ref()
        .map_or_else(|| list(nodes), |active| Ok(describe(active)));
    faults(nodes)?.remove(active.map(|active| active.id));
    removed
}

pub async fn wait(nodes: &Nodes, id: &str, input: &Input) -> Answer {
    let input = input.only(&["hits", "wait_ms"])?;
    let wanted = input
        .number("hits", 0..=MAX_NUMBER)?
        .unwrap_or(input.has("wait_ms").into());
    let active = find(nodes, id)?;
    let mut hits = active.hits.subscribe();
    tokio::select! {
        _ = timeout(input.wait()?, hits.wait_for(|hits| *hits >= wanted)) => {}
        () = active.removed() => {}
    }
    let hits = *active.hits.borrow();
    if hits >= wanted {
        return Ok(describe(&active));
    }
    let selector = &active.rule.selector;
    let closest = faults(nodes)?.journal(|journal| {
        let entries = journal.after(active.after).rev();
        let mut misses =
            Vec::from_iter(entries.map(|entry| (selector.differences(&entry.sender, &entry.targets), entry)));
        misses.sort_by_key(|(differences, _)| (differences.contains(&"api"), differences.len()));
        let closest = misses.iter().take(MAX_CLOSEST).map(|(differences, entry)| {
            Json::of([
                ("differs_in", differences.iter().copied().map(Json::from).collect()),
                ("request", request(entry)),
            ])
        });
        closest.collect()
    });
    let message = format!("Rule {id} has {hits} of {wanted} hits");
    Err(Refusal::new(408, message)
        .with("hits", Json::number(hits))
        .with("closest", closest))
}

pub fn journal(nodes: &Nodes, input: &Input) -> Answer {
    let input = input.only(&["after", "api", "client_id", "topic", "group", "transactional_id"])?;
    let (after, selector) = (
        input.number("after", 0..=MAX_NUMBER)?.unwrap_or(0),
        selector(input, &[])?,
    );
    faults(nodes)?.journal(|journal| {
        let entries = journal
            .after(after)
            .filter(|entry| selector.differences(&entry.sender, &entry.targets).is_empty());
        Ok(Json::of([
            ("requests", entries.map(request).collect()),
            ("last", Json::number(journal.last())),
            ("dropped", Json::number(journal.dropped_after(after))),
        ]))
    })
}

pub fn chaos(nodes: &Nodes) -> Answer {
    let report = faults(nodes)?.chaos(|chaos| {
        let done = chaos.done.iter().map(|((api, fault), count)| {
            Json::of([
                ("api", (*api).into()),
                ("fault", Json::text(fault)),
                ("count", Json::number(count)),
            ])
        });
        Json::of([("seed", Json::number(chaos.seed)), ("faults", done.collect())])
    });
    report.ok_or_else(|| Refusal::new(404, "Chaos is off. Start with --chaos"))
}

fn find(nodes: &Nodes, id: &str) -> Result<Arc<ActiveRule>, Refusal> {
    let found = faults(nodes)?
        .rules()
        .into_iter()
        .find(|active| id.parse() == Ok(active.id));
    found.ok_or_else(|| {
        Refusal::new(
            404,
            format!("There is no rule {id}. A reset or restore removes all rules"),
        )
    })
}

fn rule(input: &Input, brokers: &[NodeId]) -> Result<Rule, Refusal> {
    input.only(&["match", "do", "skip", "times", "probability", "seed"])?;
    let (conditions, effects) = (input.object("match")?, input.object("do")?);
    conditions.only(&[
        "api",
        "topic",
        "partition",
        "group",
        "transactional_id",
        "client_id",
        "node",
    ])?;
    let (selector, fault) = (selector(&conditions, brokers)?, fault(&effects)?);
    match selector.api {
        _ if !matches!(fault.action, Action::Error(_)) => {}
        None => return Err(conditions.invalid("api", "is needed for an error")),
        Some(api) if !api.takes_errors => {
            return Err(effects.invalid("error", format!("is not available for {}", api.name)));
        }
        Some(_) => {}
    }
    let times = match input.get("times") {
        Some(Json::Text(text)) if text == "always" => None,
        None if fault.action == Action::Count => None,
        _ => input
            .number("times", 1..=MAX_NUMBER)
            .map_err(|_| input.invalid("times", "must be 1 or more, or \"always\""))?
            .or(Some(1)),
    };
    let probability = input.number("probability", 0.0..=1.0)?.unwrap_or(1.0);
    if probability == 0.0 {
        return Err(input.invalid("probability", "must be above 0, or the rule could never apply"));
    }
    Ok(Rule {
        skip: input.number("skip", 0..=MAX_NUMBER)?.unwrap_or(0),
        seed: input.number("seed", 0..=MAX_NUMBER)?.unwrap_or_else(random_seed),
        given: input.fields(),
        selector,
        fault,
        times,
        probability,
    })
}

/// Also refuses conditions that no request could meet.
fn selector(input: &Input, brokers: &[NodeId]) -> Result<Selector, Refusal> {
    let text = |name| input.text(name).map(|text| text.map(str::to_owned));
    let unknown_api = || {
        input.invalid(
            "api",
            format!(
                "must be one of: {}",
                Vec::from_iter(APIS.iter().map(|api| api.name)).join(", ")
            ),
        )
    };
    let api = |name: &str| {
        APIS.iter()
            .find(|api| is_same_name(api.name, name))
            .ok_or_else(unknown_api)
    };
    let selector = Selector {
        api: input.text("api")?.map(api).transpose()?,
        client_id: text("client_id")?,
        node: input.number("node", 0..=NodeId::MAX)?,
        topic: text("topic")?,
        partition: input.number("partition", 0..=i32::MAX)?,
        group: text("group")?,
        transactional_id: text("transactional_id")?,
    };
    let lacks = |api: &Api| selector.fields().find(|field| !api.fields.contains(field));
    if let Some((api, field)) = selector.api.and_then(|api| Some((api, lacks(api)?))) {
        let others =
            Vec::from_iter(api.fields.iter().map(|field| field.name()).chain(["client_id", "node"])).join(", ");
        return Err(input.invalid(
            field.name(),
            format!("could never match {}, which has only: {others}", api.name),
        ));
    }
    if selector.node.is_some_and(|node| !brokers.contains(&node)) {
        return Err(input.invalid("node", format!("must be one of the brokers {brokers:?}")));
    }
    let is_legal = |char: char| char.is_ascii_alphanumeric() || "._-*".contains(char);
    if selector
        .topic
        .as_ref()
        .is_some_and(|topic| !topic.chars().all(is_legal))
    {
        return Err(input.invalid(
            "topic",
            "could never match. A name has letters, digits and . _ -, and * stands for any text",
        ));
    }
    Ok(selector)
}

fn fault(input: &Input) -> Result<Fault, Refusal> {
    input.only(&["error", "delay_ms", "hold", "disconnect", "when"])?;
    let when = |name| match input.get(name).map(Json::as_text) {
        None => Ok(None),
        Some(Ok("before")) => Ok(Some(When::Before)),
        Some(Ok("after")) => Ok(Some(When::After)),
        Some(_) => Err(input.invalid(name, "must be \"before\" or \"after\"")),
    };
    let mut named = ["error", "delay_ms", "hold", "disconnect"]
        .into_iter()
        .filter(|name| input.has(name));
    let fault = match (named.next(), named.next()) {
        (Some(first), Some(second)) => return Err(input.invalid(second, format!("cannot be combined with {first}"))),
        (None | Some("disconnect"), _) if input.has("when") => {
            return Err(input.invalid("when", "is for error, delay_ms and hold"));
        }
        (None, _) => Fault::before(Action::Count),
        (Some("error"), _) => Fault::error(error(input)?),
        (Some("delay_ms"), _) => Fault::before(Action::Delay(Duration::from_millis(
            input.number("delay_ms", 1..=MAX_DELAY_MS)?.unwrap_or(0),
        ))),
        (Some("hold"), _) if input.get("hold") == Some(&Json::Bool(true)) => Fault::before(Action::Hold),
        (Some("hold"), _) => {
            return Err(input.invalid("hold", "must be true. To hold the response, add \"when\": \"after\""));
        }
        (Some(_), _) => Fault {
            action: Action::Disconnect,
            when: when("disconnect")?.unwrap_or(When::Before),
        },
    };
    Ok(Fault {
        when: when("when")?.unwrap_or(fault.when),
        ..fault
    })
}

fn error(input: &Input) -> Result<ErrorCode, Refusal> {
    let is_meant = |error: &&ErrorCode| match input.get("error") {
        Some(Json::Text(name)) => is_same_name(&error.name(), name),
        Some(Json::Number(code)) => code.parse() == Ok(error.code()),
        _ => false,
    };
    let found = ErrorCode::ALL.iter().filter(|error| !error.is_none()).find(is_meant);
    found.copied().ok_or_else(|| {
        input.invalid(
            "error",
            "must be the name or number of a Kafka error, such as NOT_LEADER_OR_FOLLOWER",
        )
    })
}

/// Clients spell names differently: `OffsetCommit` or `OFFSET_COMMIT`.
fn is_same_name(one: &str, other: &str) -> bool {
    one.replace('_', "").eq_ignore_ascii_case(&other.replace('_', ""))
}

/// A seed that is short enough to be typed.
pub fn random_seed() -> u64 {
    let mut bytes = [0; 4];
    // Without random bytes, the seed is 0.
    let _ = system::fill_random(&mut bytes);
    u64::from(u32::from_ne_bytes(bytes) % 1_000_000)
}

fn describe(active: &ActiveRule) -> Json {
    let mut fields = vec![
        ("id".to_owned(), Json::number(active.id)),
        ("hits".to_owned(), Json::number(*active.hits.borrow())),
    ];
    fields.extend(active.rule.given.iter().filter(|(name, _)| name != "seed").cloned());
    fields.extend((active.rule.probability < 1.0).then(|| ("seed".to_owned(), Json::number(active.rule.seed))));
    Json::Object(fields)
}

fn request(entry: &Entry) -> Json {
    let names = |field: fn(&Target) -> &Option<CompactString>| {
        BTreeSet::from_iter(entry.targets.iter().filter_map(|target| field(target).as_deref()))
            .into_iter()
            .map(Json::from)
    };
    let partitions = entry
        .targets
        .iter()
        .filter_map(|target| Some(format!("{}-{}", target.topic.as_ref()?, target.partition?)));
    Json::of([
        ("number", Json::number(entry.number)),
        ("time_ms", Json::number(entry.time)),
        ("node", Json::number(entry.sender.node)),
        ("client_id", entry.sender.client_id.as_str().into()),
        ("api", entry.sender.api.name.into()),
        ("version", Json::number(entry.sender.version)),
        ("topics", names(|target| &target.topic).collect()),
        ("partitions", partitions.map(Json::Text).collect()),
        ("group", names(|target| &target.group).next().into()),
        (
            "transactional_id",
            names(|target| &target.transactional_id).next().into(),
        ),
        ("done", Json::Bool(entry.is_done)),
        ("error", entry.error.map(|error| Json::Text(error.name())).into()),
        (
            "fault",
            entry.fault.map(|(fault, _)| Json::Text(fault.to_string())).into(),
        ),
        ("rule", entry.fault.and_then(|(_, rule)| rule).map(Json::number).into()),
    ])
}
