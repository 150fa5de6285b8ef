//! Carries out a plan in steps, through failures of brokers and controllers.

use crate::balance::progress::{Notes, Progress};
use crate::balance::snapshot::Snapshot;
use crate::balance::throttles::Throttles;
use crate::balance::{report, requests};
use crate::exit::ToolExit;
use crate::own_options::text;
use crate::{Bootstrap, connect, print_error, print_line, target_cluster};
use clap::ArgMatches;
use clap::parser::ValueSource;
use ottla_balance::{Allowed, Goal, Move, Obstacle, Plan, Reason, Rule, Step, next_step, plan};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_system::Instant;
use ottla_types::Backoff;
use std::time::Duration;
use tokio::time::sleep;

/// The pause after a step that has changed something. It doubles while nothing changes.
const MIN_PAUSE: Duration = Duration::from_millis(125);
/// Brokers usually have the latest metadata after this time.
pub const PAUSE: Duration = Duration::from_secs(1);
/// Limit for the longer pauses that spare a cluster whose snapshots take long.
const MAX_PAUSE: Duration = Duration::from_secs(20);
/// Later plans of a run keep only required moves, because the sizes of partitions may never stop changing.
const MAX_FULL_PLANS: usize = 4;

/// A command that works toward a goal.
pub struct Execution {
    pub client: Client,
    pub goal: Goal,
    pub snapshot: Snapshot,
    pub notes: Notes,
    pub throttles: Throttles,
    max_disk_percent: i64,
    /// How long the last snapshot took.
    reading_time: Duration,
}

impl Execution {
    /// Only a command that `is_attended` may block writes, because its user reads the warning.
    pub async fn connect(options: &ArgMatches, goal: Goal, is_attended: bool) -> Result<Execution, ToolExit> {
        let servers = Bootstrap::Brokers(text(options, "bootstrap-server").unwrap_or_default());
        let mut client = connect(&servers, text(options, "command-config"))?;
        let changes = |name| matches!(options.try_get_one(name), Ok(Some(true)));
        if ["execute", "watch", "cancel"].into_iter().any(changes) {
            target_cluster::announce(&mut client).await?;
        }
        let number = |name| options.get_one::<i64>(name).copied().unwrap_or_default();
        let max_disk_percent = number("max-disk-percent");
        let mut snapshot = Snapshot::read_settled(&mut client, max_disk_percent)
            .await
            .map_err(requests::explain)?;
        snapshot.cluster.allowed = Allowed {
            fewer_racks: options.get_flag("allow-fewer-racks"),
            blocked_writes: is_attended,
        };
        let throttles = match options.value_source("throttle") {
            Some(ValueSource::CommandLine) => Throttles::new(number("throttle")),
            _ => Throttles::continuing(&snapshot, number("throttle")),
        };
        Ok(Execution {
            snapshot,
            client,
            goal,
            notes: Notes::default(),
            throttles,
            max_disk_percent,
            reading_time: Duration::ZERO,
        })
    }

    /// Shows the plan, or refuses it. Returns it if it is to be carried out.
    pub fn propose(&self, options: &ArgMatches) -> Result<Option<Plan>, ToolExit> {
        let (cluster, executes) = (&self.snapshot.cluster, options.get_flag("execute"));
        let plan = plan(cluster, &self.goal);
        match self.goal.awaited_broker(cluster).map(report::absent) {
            Some(absent) if executes && plan.obstacles.is_empty() => return Err(ToolExit::failed(absent)),
            Some(absent) => print_error(absent),
            None => {}
        }
        // A balance does what it can.
        if self.goal != Goal::Balance {
            report::refuse(&plan.obstacles)?;
        }
        report::warn_of_blocked_writes(cluster, &plan);
        if text(options, "output") == Some("json") {
            report::print_json(&plan);
        } else {
            report::print(cluster, &self.goal, &plan);
            if !executes && (!plan.moves.is_empty() || matches!(self.goal, Goal::Empty(_))) {
                print_line("Nothing was changed. To proceed, add --execute.");
            }
        }
        if executes {
            Ok(Some(plan))
        } else {
            report::refuse(&plan.obstacles).map(|()| None)
        }
    }

    /// Returns when nothing moves, a new plan is empty, and the throttles are gone.
    pub async fn carry_out(&mut self, first: Plan) -> Result<Vec<Obstacle>, ToolExit> {
        let Plan {
            mut moves,
            mut obstacles,
        } = first;
        let mut plans = 0;
        loop {
            plans += usize::from(!moves.is_empty());
            let is_last = moves.is_empty() && !self.snapshot.cluster.is_moving();
            self.run_moves(moves).await?;
            if self.remove_throttles().await? && is_last && !self.must_wait(&obstacles) {
                return Ok(obstacles);
            }
            self.refresh(PAUSE).await?;
            Plan { moves, obstacles } = plan(&self.snapshot.cluster, &self.goal);
            moves.retain(|planned| plans < MAX_FULL_PLANS || planned.reason < Reason::Bytes);
        }
    }

    /// Whether a restart may be the reason why the plan is empty.
    fn must_wait(&mut self, obstacles: &[Obstacle]) -> bool {
        let absent = self.goal.awaited_broker(&self.snapshot.cluster).map(report::absent);
        let leaderless = obstacles.iter().find(|obstacle| obstacle.rule == Rule::CompleteCopy);
        let reason = absent.or(leaderless.map(|obstacle| format!("Waiting for {obstacle}.")));
        reason.map(|reason| self.notes.print(reason)).is_some()
    }

    async fn run_moves(&mut self, mut moves: Vec<Move>) -> Result<(), ToolExit> {
        let mut progress = Progress::new(self.throttles.rate);
        let mut idle_steps = 0;
        while !moves.is_empty() || self.snapshot.cluster.is_moving() {
            let step = next_step(&self.snapshot.cluster, &self.goal, &mut moves);
            let taken = self.take(&step).await;
            if let Err(refusal) = self.tolerate(taken) {
                if self.refresh(PAUSE).await.is_ok() && !self.snapshot.cluster.is_moving() {
                    // The refusal matters more than a failure of this.
                    let _ = self.remove_throttles().await;
                }
                return Err(refusal);
            }
            progress.show(&self.snapshot.cluster, &moves);
            let is_idle = step.start.is_empty() && step.elect.is_empty();
            idle_steps = if is_idle { idle_steps + 1 } else { 0 };
            let pause = Backoff::new(MIN_PAUSE, PAUSE).pause(idle_steps);
            let waiting = step.waits_for.map(|reason| format!("Waiting for {reason}."));
            if let Some(note) = waiting.or_else(|| progress.warning()).filter(|_| pause == PAUSE) {
                self.notes.print(note);
            }
            self.refresh(pause).await?;
        }
        Ok(())
    }

    async fn take(&mut self, step: &Step) -> Result<(), ClientError> {
        requests::elect(&mut self.client, &step.elect).await?;
        if let Some(refusal) = requests::cancel(&mut self.client, &step.cancel).await? {
            self.notes.print(format!("A move cannot be cancelled yet: {refusal}"));
        }
        self.throttles
            .cover(&mut self.client, &self.snapshot, &step.start)
            .await?;
        requests::start(&mut self.client, &step.start).await
    }

    /// Call this only while nothing moves. Returns whether the snapshot had none left.
    pub async fn remove_throttles(&mut self) -> Result<bool, ToolExit> {
        let removed = self.throttles.remove(&mut self.client, &self.snapshot).await;
        Ok(self.tolerate(removed)? == Some(0))
    }

    /// Reads a new snapshot after this pause, and retries while the cluster does not answer.
    pub async fn refresh(&mut self, mut pause: Duration) -> Result<(), ToolExit> {
        loop {
            sleep(pause.max(MAX_PAUSE.min(self.reading_time * 2))).await;
            let began = Instant::now();
            let read = Snapshot::read(&mut self.client, self.max_disk_percent).await;
            if let Some(mut snapshot) = self.tolerate(read)? {
                snapshot.cluster.allowed = self.snapshot.cluster.allowed;
                // One slow snapshot may only have waited for a failover.
                self.reading_time = began.elapsed().min(self.reading_time * 2 + MIN_PAUSE);
                self.snapshot = snapshot;
                return Ok(());
            }
            self.client.prefer_another_broker();
            pause = PAUSE;
        }
    }

    /// Turns an error that may pass into a note.
    pub fn tolerate<T>(&mut self, result: Result<T, ClientError>) -> Result<Option<T>, ToolExit> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(error) if requests::is_final(&error) => Err(requests::explain(error)),
            Err(error) => {
                self.notes.print(format!("Trying again: {error}"));
                Ok(None)
            }
        }
    }
}
