//! Injects faults into the requests of clients, and keeps a journal of these requests.
//!
//! Begin with `Faults::intercept`. It decodes a request (`request.rs`, with the table in `apis.rs`), asks the rules
//! (`rules.rs`) and then chaos (`chaos.rs`) for a fault, and carries that out around the node's own handler. All nodes
//! of a cluster share one `Faults`, so a rule that applies once does so on any broker.

mod apis;
mod chaos;
mod journal;
mod request;
mod rules;

pub use apis::APIS;
pub use chaos::Chaos;
pub use journal::{Entry, Journal};
pub use request::{Api, Field, Target};
pub use rules::{Action, Fault, Rule, Selector, Sender, When};

use crate::error::Error;
use crate::faults::request::ClientRequest;
use crate::faults::rules::Counts;
use bytes::Bytes;
use ottla_messages::Message;
use ottla_messages::fetch_request::FetchRequest;
use ottla_node::broker::{Answer, Intercepted, Interceptor};
use ottla_system as system;
use ottla_system::locks::Mutex;
use ottla_types::ErrorCode;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::timeout;

const MAX_RULES: usize = 1_000;

/// The rules, chaos and the journal of a cluster.
pub struct Faults(Mutex<State>);

#[derive(Default)]
struct State {
    /// Oldest first.
    rules: Vec<(Arc<ActiveRule>, Counts)>,
    last_id: u64,
    chaos: Option<Chaos>,
    journal: Journal,
    /// Counts how often the topics were emptied. The channel closes at the end of the latest time.
    clears: (u64, Option<watch::Receiver<()>>),
}

/// A rule from its creation to its removal.
pub struct ActiveRule {
    pub id: u64,
    pub rule: Rule,
    /// The last entry of the journal that is older than the rule.
    pub after: u64,
    /// How many requests have met its fault.
    pub hits: watch::Sender<u64>,
    is_removed: watch::Sender<bool>,
}

/// A request on its way.
struct Exchange {
    to: Intercepted,
    frame: Bytes,
    request: Box<dyn ClientRequest>,
    sender: Sender,
    /// The targets that the request names. `with_session` adds those of its session.
    targets: Vec<Target>,
}

/// A fault, and the rule that asks for it unless that is chaos.
struct Chosen(Fault, Option<Arc<ActiveRule>>);

impl Faults {
    pub fn new(chaos: Option<u64>) -> Faults {
        Faults(Mutex::new(State {
            chaos: chaos.map(Chaos::new),
            ..State::default()
        }))
    }

    pub fn add(&self, rule: Rule) -> Result<Arc<ActiveRule>, Error> {
        let mut state = self.0.lock();
        if state.rules.len() >= MAX_RULES {
            return Err(Error::Conflict(format!(
                "There are {MAX_RULES} rules already. Delete some"
            )));
        }
        state.last_id += 1;
        let counts = Counts::new(&rule);
        let (hits, is_removed) = Default::default();
        let active = Arc::new(ActiveRule {
            id: state.last_id,
            rule,
            after: state.journal.last(),
            hits,
            is_removed,
        });
        state.rules.push((active.clone(), counts));
        Ok(active)
    }

    pub fn rules(&self) -> Vec<Arc<ActiveRule>> {
        self.0.lock().rules.iter().map(|(active, _)| active.clone()).collect()
    }

    /// Removes one rule or all, and releases the requests that they hold or delay.
    pub fn remove(&self, id: Option<u64>) {
        let mut state = self.0.lock();
        for (active, _) in state
            .rules
            .extract_if(.., |(active, _)| id.is_none_or(|id| id == active.id))
        {
            active.is_removed.send_replace(true);
        }
    }

    /// Prepares for the next test.
    pub fn clear(&self) {
        self.remove(None);
        let mut state = self.0.lock();
        state.journal.clear();
        state.chaos.iter_mut().for_each(Chaos::begin_again);
    }

    /// Until the result is dropped, consumers get no records. They then ask again.
    pub fn hold_fetches(&self) -> impl Sized + use<> {
        let (holding, held) = watch::channel(());
        let mut state = self.0.lock();
        state.clears = (state.clears.0 + 1, Some(held));
        holding
    }

    /// Whether a Produce request that has met a fault is still on its way.
    pub fn delays_a_producer(&self) -> bool {
        let is_delayed = |entry: &Entry| !entry.is_done && entry.fault.is_some() && entry.sender.api.name == "Produce";
        self.journal(|journal| journal.after(0).any(is_delayed))
    }

    fn finished_clears(&self) -> u64 {
        let (count, held) = self.0.lock().clears.clone();
        count - u64::from(held.is_some_and(|held| held.has_changed().is_ok()))
    }

    /// Returns whether a clear has run since `finished_clears` had this value, and waits for its end.
    async fn await_clear(&self, since: u64) -> bool {
        let (count, Some(mut held)) = self.0.lock().clears.clone() else {
            return false;
        };
        count > since && held.changed().await.is_err()
    }

    pub fn journal<T>(&self, read: impl FnOnce(&Journal) -> T) -> T {
        read(&self.0.lock().journal)
    }

    pub fn chaos<T>(&self, read: impl FnOnce(&Chaos) -> T) -> Option<T> {
        self.0.lock().chaos.as_ref().map(read)
    }

    async fn intercept(&self, mut exchange: Exchange) -> Answer {
        let clears = self.finished_clears();
        let (entry, known_rules) = {
            let mut state = self.0.lock();
            (
                state.journal.add(system::date(), &exchange.sender, &exchange.targets),
                state.last_id,
            )
        };
        let mut chosen = self
            .choose_rule(&mut exchange, 0)
            .or_else(|| self.choose_chaos(&mut exchange));
        let mut answer = None;
        if chosen.is_none() {
            answer = Some(exchange.pass_on().await);
            // A Fetch may have waited since before a rule was added, and would slip past it with the next records.
            if exchange.sender.api.key == FetchRequest::KEY {
                chosen = self.choose_rule(&mut exchange, known_rules);
            }
        }
        if let Some(chosen) = chosen {
            self.0
                .lock()
                .journal
                .note_fault(entry, chosen.0, chosen.1.as_ref().map(|active| active.id));
            answer = Some(exchange.carry_out(chosen, answer).await);
        }
        // The response may have old records. The consumer's next request gets those that are new.
        if exchange.sender.api.key == FetchRequest::KEY
            && !exchange.sender.is_internal()
            && self.await_clear(clears).await
            && let Some(Answer::Response(response)) = &answer
        {
            answer = request::without_records(&exchange.frame, response).or(answer);
        }
        let answer = answer.unwrap_or(Answer::Silence);
        let error = match &answer {
            Answer::Response(response) => exchange.request.error_in(response),
            Answer::Silence | Answer::Close(_) => None,
        };
        self.0.lock().journal.note_end(entry, error);
        answer
    }

    /// The oldest rule that applies, of those with an id above `after`. A rule that only counts hides no other.
    fn choose_rule(&self, exchange: &mut Exchange, after: u64) -> Option<Chosen> {
        let may_apply = |(active, counts): &(Arc<ActiveRule>, Counts), sender: &Sender| {
            active.id > after && !counts.is_used_up(&active.rule) && active.rule.selector.is_for(sender)
        };
        if !self.0.lock().rules.iter().any(|rule| may_apply(rule, &exchange.sender)) {
            return None;
        }
        exchange.with_session();
        let is_elsewhere = (exchange.request.member()).is_some_and(|(group, _)| !exchange.to.node.coordinates(&group));
        let mut state = self.0.lock();
        let mut chosen = None;
        for (active, counts) in state.rules.iter_mut().filter(|rule| may_apply(rule, &exchange.sender)) {
            let only_counts = active.rule.fault.action == Action::Count;
            // Only the coordinator can remove the member along with this error.
            let is_possible = !is_elsewhere || active.rule.fault.action != Action::Error(ErrorCode::UnknownMemberId);
            if (only_counts || chosen.is_none())
                && is_possible
                && active.rule.fits(&exchange.targets)
                && counts.applies(&active.rule)
            {
                if only_counts {
                    active.count_hit();
                } else {
                    chosen = Some(Chosen(active.rule.fault, Some(active.clone())));
                }
            }
        }
        chosen
    }

    fn choose_chaos(&self, exchange: &mut Exchange) -> Option<Chosen> {
        if exchange.sender.is_internal() || !exchange.request.survives_faults() {
            return None;
        }
        let fault = self
            .0
            .lock()
            .chaos
            .as_mut()?
            .choose(exchange.sender.api.name, exchange.targets.first())?;
        exchange.with_session();
        Some(Chosen(fault, None))
    }
}

impl Interceptor for Faults {
    fn answer(self: Arc<Self>, to: Intercepted, frame: Bytes) -> Pin<Box<dyn Future<Output = Answer> + Send>> {
        Box::pin(async move {
            // The node itself deals with a request that cannot be read.
            let Some((sender, mut request)) = request::decode(&frame, to.node.id()) else {
                return to.pass_on(frame).await;
            };
            let image = to.node.image();
            let targets = request
                .targets()
                .into_iter()
                .map(|target| target.with_name(&image))
                .collect();
            self.intercept(Exchange {
                to,
                frame,
                request,
                sender,
                targets,
            })
            .await
        })
    }
}

impl ActiveRule {
    fn count_hit(&self) {
        self.hits.send_modify(|hits| *hits += 1);
    }

    pub async fn removed(&self) {
        let _ = self.is_removed.subscribe().wait_for(|is_removed| *is_removed).await;
    }
}

impl Exchange {
    async fn pass_on(&self) -> Answer {
        self.to.pass_on(self.frame.clone()).await
    }

    fn with_session(&mut self) {
        if let Some(targets) = self.request.session_targets(&self.to.node) {
            let image = self.to.node.image();
            self.targets = targets.into_iter().map(|target| target.with_name(&image)).collect();
        }
    }

    /// `answer` is set if the node has handled the request already. A hit counts once the effect is there, if there is
    /// to be one.
    async fn carry_out(&self, Chosen(fault, active): Chosen, mut answer: Option<Answer>) -> Answer {
        if fault.when == When::After && answer.is_none() {
            answer = Some(self.pass_on().await);
        }
        active.iter().for_each(|active| active.count_hit());
        let removed = async {
            match &active {
                Some(active) => active.removed().await,
                None => std::future::pending().await,
            }
        };
        match fault.action {
            Action::Count => {}
            Action::Delay(time) => drop(timeout(time, removed).await),
            Action::Hold => removed.await,
            Action::Disconnect => return Answer::Close("a fault was injected".into()),
            Action::Error(error) => {
                return self
                    .fail(error, active.as_ref().map(|active| &active.rule.selector), answer)
                    .await;
            }
            Action::Evict => self.evict().await,
        }
        match answer {
            Some(answer) => answer,
            None => self.pass_on().await,
        }
    }

    async fn evict(&self) {
        if let Some((group, member)) = self.request.member().filter(|(_, member)| !member.is_empty()) {
            self.to.node.evict(group, member).await;
        }
    }

    /// Puts the error on the targets that the selector matches. The node handles the others as usual.
    async fn fail(&self, error: ErrorCode, selector: Option<&Selector>, mut answer: Option<Answer>) -> Answer {
        // The client joins again with a new id, and would have to wait until the session of its old one has timed out.
        if error == ErrorCode::UnknownMemberId {
            self.evict().await;
        }
        let is_hit = |target: &Target| selector.is_none_or(|selector| selector.matches(target));
        if answer.is_none() {
            let image = self.to.node.image();
            let rest = self
                .request
                .without(&|target| is_hit(&target.with_name(&image)), error, &self.to);
            if let Some(rest) = rest {
                answer = Some(self.to.pass_on(rest).await);
            }
        }
        let hits = Vec::from_iter(self.targets.iter().filter(|target| is_hit(target)));
        match answer {
            Some(Answer::Close(reason)) => Answer::Close(reason),
            Some(Answer::Response(response)) => self.request.fail(Some(&response), &hits, error),
            Some(Answer::Silence) | None => self.request.fail(None, &hits, error),
        }
    }
}
