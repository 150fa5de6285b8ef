//! The calls for rules, the journal and chaos.

use crate::controls::answer::{Answer, Refusal, to_json};
use crate::controls::input::{Input, Name, Number, WaitMs};
use crate::controls::rule::{self, Conditions};
use crate::faults::{ActiveRule, Entry, Faults, Target};
use crate::nodes::Nodes;
use compact_str::CompactString;
use ottla_types::{NodeId, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How many requests are shown if a rule was not hit.
const MAX_CLOSEST: usize = 3;

fn faults(nodes: &Nodes) -> Result<&Faults, Refusal> {
    nodes
        .faults
        .as_deref()
        .ok_or_else(|| Refusal::new(409, "The test controls are off"))
}

pub fn add(nodes: &Nodes, input: Input<'_>) -> Answer {
    let active = faults(nodes)?.add(rule::parse(input, &nodes.broker_ids())?)?;
    to_json(&describe(&active))
}

#[derive(Serialize)]
struct RuleList<'a> {
    faults: Vec<RuleBody<'a>>,
}

pub fn list(nodes: &Nodes) -> Answer {
    let rules = faults(nodes)?.rules();
    let faults = rules.iter().map(|rule| describe(rule)).collect();
    to_json(&RuleList { faults })
}

/// Answers with the removed rule, or with all.
pub fn remove(nodes: &Nodes, id: Option<&str>) -> Answer {
    let active = id.map(|id| find(nodes, id)).transpose()?;
    let removed = active
        .as_ref()
        .map_or_else(|| list(nodes), |active| to_json(&describe(active)));
    faults(nodes)?.remove(active.map(|active| active.id));
    removed
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HitsQuery {
    hits: Option<Number>,
    wait_ms: Option<WaitMs>,
}

/// A request that a rule has not matched.
#[derive(Serialize)]
struct Miss<'a> {
    differs_in: Vec<&'static str>,
    request: LoggedRequest<'a>,
}

pub async fn wait(nodes: &Nodes, id: &str, query: HitsQuery) -> Answer {
    let wanted = query.hits.map_or(query.wait_ms.is_some().into(), Number::get);
    let time_limit = query.wait_ms.map_or(Duration::ZERO, WaitMs::millis);
    let active = find(nodes, id)?;
    let mut hits = active.hits.subscribe();
    tokio::select! {
        _ = timeout(time_limit, hits.wait_for(|hits| *hits >= wanted)) => {}
        () = active.removed() => {}
    }
    let hits = *active.hits.borrow();
    if hits >= wanted {
        return to_json(&describe(&active));
    }
    let selector = &active.rule.selector;
    faults(nodes)?.journal(|journal| {
        let entries = journal.after(active.after).rev();
        let mut misses =
            Vec::from_iter(entries.map(|entry| (selector.differences(&entry.sender, &entry.targets), entry)));
        misses.sort_by_key(|(differences, _)| (differences.contains(&"api"), differences.len()));
        let closest = misses.into_iter().take(MAX_CLOSEST).map(|(differs_in, entry)| Miss {
            differs_in,
            request: request(entry),
        });
        let refusal = Refusal::new(408, format!("Rule {id} has {hits} of {wanted} hits"));
        Err(refusal.with("hits", hits).with("closest", Vec::from_iter(closest)))
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JournalQuery {
    after: Option<Number>,
    api: Option<Name>,
    client_id: Option<Name>,
    topic: Option<Name>,
    group: Option<Name>,
    transactional_id: Option<Name>,
}

#[derive(Serialize)]
struct JournalBody<'a> {
    requests: Vec<LoggedRequest<'a>>,
    last: u64,
    dropped: u64,
}

pub fn journal(nodes: &Nodes, query: JournalQuery) -> Answer {
    let after = query.after.map_or(0, Number::get);
    let conditions = Conditions {
        api: query.api,
        client_id: query.client_id,
        topic: query.topic,
        group: query.group,
        transactional_id: query.transactional_id,
        ..Conditions::default()
    };
    let selector = conditions.into_selector("", &[])?;
    let matches = |entry: &&Entry| selector.differences(&entry.sender, &entry.targets).is_empty();
    faults(nodes)?.journal(|journal| {
        to_json(&JournalBody {
            requests: journal.after(after).filter(matches).map(request).collect(),
            last: journal.last(),
            dropped: journal.dropped_after(after),
        })
    })
}

#[derive(Serialize)]
struct ChaosBody<'a> {
    seed: u64,
    faults: Vec<FaultCount<'a>>,
}

#[derive(Serialize)]
struct FaultCount<'a> {
    api: &'a str,
    fault: &'a str,
    count: u64,
}

pub fn chaos(nodes: &Nodes) -> Answer {
    let report = faults(nodes)?.chaos(|chaos| {
        let counts = chaos
            .done
            .iter()
            .map(|((api, fault), &count)| FaultCount { api, fault, count });
        to_json(&ChaosBody {
            seed: chaos.seed,
            faults: counts.collect(),
        })
    });
    report.ok_or_else(|| Refusal::new(404, "Chaos is off. Start with --chaos"))?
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

/// A rule as the test has sent it, with its id and its hits.
#[derive(Serialize)]
struct RuleBody<'a> {
    id: u64,
    hits: u64,
    #[serde(flatten)]
    given: &'a Map<String, Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seed: Option<u64>,
}

fn describe(active: &ActiveRule) -> RuleBody<'_> {
    RuleBody {
        id: active.id,
        hits: *active.hits.borrow(),
        given: &active.rule.given,
        seed: (active.rule.probability < 1.0).then_some(active.rule.seed),
    }
}

/// An entry of the journal.
#[derive(Serialize)]
struct LoggedRequest<'a> {
    number: u64,
    time_ms: Timestamp,
    node: NodeId,
    client_id: &'a str,
    api: &'a str,
    version: i16,
    topics: BTreeSet<&'a str>,
    partitions: Vec<String>,
    group: Option<&'a str>,
    transactional_id: Option<&'a str>,
    done: bool,
    error: Option<String>,
    fault: Option<String>,
    rule: Option<u64>,
}

fn request(entry: &Entry) -> LoggedRequest<'_> {
    let names = |field: fn(&Target) -> &Option<CompactString>| {
        entry.targets.iter().filter_map(move |target| field(target).as_deref())
    };
    let partition = |target: &Target| Some(format!("{}-{}", target.topic.as_ref()?, target.partition?));
    LoggedRequest {
        number: entry.number,
        time_ms: entry.time,
        node: entry.sender.node,
        client_id: &entry.sender.client_id,
        api: entry.sender.api.name,
        version: entry.sender.version,
        topics: names(|target| &target.topic).collect(),
        partitions: entry.targets.iter().filter_map(partition).collect(),
        group: names(|target| &target.group).min(),
        transactional_id: names(|target| &target.transactional_id).min(),
        done: entry.is_done,
        error: entry.error.map(|error| error.name()),
        fault: entry.fault.map(|(fault, _)| fault.to_string()),
        rule: entry.fault.and_then(|(_, rule)| rule),
    }
}
