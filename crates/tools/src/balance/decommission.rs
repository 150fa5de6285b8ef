//! `ottla decommission`: cordons and empties brokers, waits until they are stopped, and removes them from the cluster.

use crate::balance::execution::{Execution, PAUSE};
use crate::balance::requests::{explain, is_final};
use crate::balance::{report, requests, run_until_signal, shared_options};
use crate::config_requests::{configure_broker, set_or_delete};
use crate::exit::ToolExit;
use crate::metadata_quorum::{quorum, voters};
use crate::own_options::{flag, option, text};
use crate::reassign_partitions::{joined, plural};
use crate::usage::{Example, examples};
use crate::{print_error, print_line, shell_word};
use clap::{ArgAction, ArgMatches, Command, value_parser};
use ottla_balance::{BrokerState, Goal, Plan, QuorumRisk, Voter, check_quorum, plan};
use ottla_client::client::failure::ClientError;
use ottla_client::client::requests::{BROKER, alter_configs};
use ottla_client::client::throttles::RATES;
use ottla_client::client::{Client, ask_once};
use ottla_config::voters::Address;
use ottla_doctor::{HOW_TO_ADD_A_VOTER, add_voter_command};
use ottla_messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_messages::unregister_broker_request::UnregisterBrokerRequest;
use ottla_types::{ErrorCode, NodeId};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::timeout;

#[rustfmt::skip]
const EXAMPLES: &[Example] = &[
    ("Show where the replicas of broker 4 would go", "ottla decommission --broker 4"),
    ("Move them, and remove the broker once it is stopped", "ottla decommission --broker 4 --execute"),
    ("Cancel, and keep the broker", "ottla decommission --broker 4 --cancel"),
];

pub const NAME: &str = "decommission";

const CORDON: &str = "cordoned.log.dirs";
/// Only an ACL for all topics covers this name.
const ANY_TOPIC: &str = "-.any-topic";
/// A firewall may drop connections to the controllers.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(5);

pub fn command() -> Command {
    Command::new(NAME)
        .bin_name("ottla decommission")
        .after_help(examples(EXAMPLES))
        .about("Drain brokers, and remove them once they are stopped. Without --execute, only show the plan")
        .arg(
            option("broker", "ID,...", "The brokers to decommission, running or dead")
                .value_parser(value_parser!(NodeId).range(0..))
                .value_delimiter(',')
                .action(ArgAction::Append)
                .required(true),
        )
        .args(shared_options())
        .arg(flag(
            "allow-weaker-quorum",
            "Remove voters even if the quorum then tolerates fewer failures",
        ))
        .arg(
            flag(
                "no-wait",
                "Exit once the brokers can be stopped. Stop them, then run the command again",
            )
            .requires("execute"),
        )
        .arg(
            flag(
                "cancel",
                "Keep the brokers: uncordon them, and cancel the moves off them",
            )
            .conflicts_with_all(["execute", "output"]),
        )
}

/// `arguments` begin with the name of this command.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let options = command().get_matches_from(arguments);
    run_until_signal(async {
        let brokers = BTreeSet::from_iter(options.get_many::<NodeId>("broker").into_iter().flatten().copied());
        let execution = Execution::connect(&options, Goal::Empty(brokers.clone()), true).await?;
        let decommission = Decommission {
            execution,
            brokers,
            cordoned: BTreeSet::new(),
            allows_weaker_quorum: options.get_flag("allow-weaker-quorum"),
            bootstrap: shell_word(text(&options, "bootstrap-server").unwrap_or_default()),
        };
        if options.get_flag("cancel") {
            decommission.cancel().await
        } else {
            decommission.run(&options).await
        }
    })
}

struct Decommission {
    execution: Execution,
    brokers: BTreeSet<NodeId>,
    /// Those that were asked to cordon themselves. One that is down may return later.
    cordoned: BTreeSet<NodeId>,
    allows_weaker_quorum: bool,
    /// The bootstrap servers, for the commands that a refusal names.
    bootstrap: String,
}

impl Decommission {
    async fn run(mut self, options: &ArgMatches) -> Result<(), ToolExit> {
        self.check().await?;
        if self.brokers.is_empty() {
            // For a script, a broker that is gone is as good as an empty one. A person has probably mistyped.
            return Err(ToolExit::with(u8::from(!options.get_flag("no-wait"))));
        }
        let Some(first) = self.execution.propose(options)? else {
            return Ok(());
        };
        self.cordon().await?;
        report::refuse(&self.execution.carry_out(first).await?)?;
        let mut announced = BTreeSet::new();
        while !self.brokers.is_empty() {
            // The controllers of Kafka 4.3 let assignments by hand ignore a cordon, so new replicas may turn up until
            // the end.
            self.execution.refresh(PAUSE).await?;
            self.cordon().await?;
            let plan = plan(&self.execution.snapshot.cluster, &self.execution.goal);
            if plan != Plan::default() && !std::mem::take(&mut announced).is_empty() {
                print_line("There are new replicas to move. Do not stop any more brokers yet.");
            }
            report::refuse(&self.execution.carry_out(plan).await?)?;
            if self.uncordoned().is_some() {
                continue;
            }
            let removed = self.remove_stopped(&mut announced).await;
            self.execution.tolerate(removed)?;
            if options.get_flag("no-wait") && self.brokers.is_subset(&announced) {
                break;
            }
        }
        Ok(())
    }

    /// The checks besides the plan.
    async fn check(&mut self) -> Result<(), ToolExit> {
        let mut voters = self.voters().await.map_err(explain)?;
        if self.check_voters(&voters, NodeId::MAX).is_err() {
            // A new leader has not heard from its voters yet.
            self.execution.refresh(PAUSE).await?;
            voters = self.voters().await.map_err(explain)?;
        }
        let is_known = |id: &NodeId| self.state(*id).is_some() || voters.iter().any(|voter| voter.id == *id);
        let (known, unknown): (BTreeSet<NodeId>, _) = self.brokers.iter().copied().partition(is_known);
        for id in unknown {
            print_error(format!(
                "ottla: The cluster has no broker {id}. It may have been removed already."
            ));
        }
        self.brokers = known;
        if self
            .execution
            .snapshot
            .states()
            .iter()
            .all(|(id, state)| state.is_away() || self.brokers.contains(id))
        {
            return Err(ToolExit::failed(
                "No running broker would be left for the replicas and the quorum.",
            ));
        }
        self.check_voters(&voters, NodeId::MAX).map_err(ToolExit::failed)?;
        self.require_all_topics().await.map_err(explain)?;
        let staying = Vec::from_iter(
            voters
                .iter()
                .filter(|voter| voter.is_static() || !self.brokers.contains(&voter.id)),
        );
        if staying.len() < voters.len() {
            let spare = staying.iter().filter(|voter| voter.is_alive).count() - staying.len() / 2 - 1;
            let ids = joined(staying.iter().map(|voter| voter.id));
            print_error(format!(
                "The quorum will have the voters {ids}, and survive {spare} further failure{}.",
                plural(spare)
            ));
        }
        Ok(())
    }

    /// Cordoned voters with an id below `limit` count as gone, because another command may be removing them.
    fn check_voters(&self, voters: &[Voter], limit: NodeId) -> Result<(), String> {
        let mut voters = voters.to_vec();
        for voter in voters
            .iter_mut()
            .filter(|voter| voter.id < limit && !self.brokers.contains(&voter.id))
        {
            voter.is_alive &= self.state(voter.id) != Some(BrokerState::Cordoned);
        }
        match check_quorum(&voters, &self.brokers) {
            Err(QuorumRisk::Weaker { .. }) if self.allows_weaker_quorum => Ok(()),
            Err(risk @ QuorumRisk::Weaker { .. }) => Err(format!(
                "{risk} Add a voter first. {HOW_TO_ADD_A_VOTER}\n  {}\nTo go on without one, add \
                 --allow-weaker-quorum.",
                add_voter_command(&self.bootstrap)
            )),
            checked => checked.map_err(|risk| risk.to_string()),
        }
    }

    /// The metadata silently leaves out forbidden topics, so a broker could seem empty.
    async fn require_all_topics(&mut self) -> Result<(), ClientError> {
        let Execution { client, snapshot, .. } = &mut self.execution;
        let names = snapshot
            .unlisted
            .iter()
            .map(String::as_str)
            .chain([ANY_TOPIC])
            .collect();
        let denied = ErrorCode::TopicAuthorizationFailed;
        let answer = client.topics("describeTopics", Some(&names)).await?;
        if answer.topics.iter().any(|topic| topic.error_code == denied.code()) {
            return Err(ClientError::new(
                denied,
                "Not authorized to describe all topics, so replicas could be overlooked.",
            ));
        }
        Ok(())
    }

    fn uncordoned(&self) -> Option<NodeId> {
        let mut others = self.brokers.difference(&self.cordoned).copied();
        others.find(|id| self.state(*id) == Some(BrokerState::Serving))
    }

    async fn cordon(&mut self) -> Result<(), ToolExit> {
        while let Some(id) = self.uncordoned() {
            match configure_broker(&mut self.execution.client, id, &[(CORDON, "*")]).await {
                Ok(()) => {}
                Err(error) if error.is_denied() => return Err(explain(error)),
                Err(error) if is_final(&error) || error.code == ErrorCode::InvalidRequest => {
                    print_error(format!(
                        "Broker {id} may get replicas of new topics, which will then be moved too. {error}"
                    ));
                }
                Err(_) => {
                    self.execution.refresh(PAUSE).await?;
                    continue;
                }
            }
            self.cordoned.insert(id);
        }
        Ok(())
    }

    /// Call this while all brokers are empty. Tells the user about those that still run.
    async fn remove_stopped(&mut self, announced: &mut BTreeSet<NodeId>) -> Result<(), ClientError> {
        self.require_all_topics().await?;
        let voters = self.voters().await?;
        // Of two commands that have begun at the same time, the one with the lower id goes first.
        if let Err(risk) = self.check_voters(&voters, self.brokers.first().copied().unwrap_or_default()) {
            announced.clear();
            self.execution
                .notes
                .print(format!("Do not stop any more brokers yet. {risk}"));
            return Ok(());
        }
        for id in self.brokers.clone() {
            let voter = voters.iter().find(|voter| voter.id == id);
            if self.state(id).is_none_or(|state| state == BrokerState::Down)
                && voter.is_none_or(|voter| !voter.is_alive)
            {
                remove(&mut self.execution.client, id, voter).await?;
                self.brokers.remove(&id);
            } else if announced.insert(id) {
                print_line(format!("Broker {id} is empty and can be stopped now."));
            }
        }
        Ok(())
    }

    async fn cancel(mut self) -> Result<(), ToolExit> {
        for &id in &self.brokers {
            match self.state(id) {
                None => return Err(ToolExit::failed(format!("The cluster has no broker {id}."))),
                Some(BrokerState::Serving) => {}
                Some(BrokerState::Cordoned) => configure_broker(&mut self.execution.client, id, &[(CORDON, "")])
                    .await
                    .map_err(explain)?,
                Some(_) => {
                    return Err(ToolExit::failed(format!(
                        "Broker {id} is not responding. Start it first."
                    )));
                }
            }
        }
        let Execution {
            client, snapshot, goal, ..
        } = &mut self.execution;
        let moving = snapshot.cluster.moving().filter(|partition| partition.may_cancel());
        let leaving = moving.filter(|partition| partition.removing.iter().any(|id| self.brokers.contains(id)));
        let names = Vec::from_iter(leaving.map(|partition| partition.name.clone()));
        // A move whose cancellation is refused runs to its end.
        requests::cancel(client, &names).await.map_err(explain)?;
        *goal = Goal::Empty(BTreeSet::new());
        self.execution.refresh(PAUSE).await?;
        self.execution.carry_out(Plan::default()).await?;
        print_line("Cancelled. Run `ottla balance` to move replicas back to the brokers.");
        Ok(())
    }

    fn state(&self, id: NodeId) -> Option<BrokerState> {
        Some(self.execution.snapshot.cluster.brokers.get(&id)?.state)
    }

    async fn voters(&mut self) -> Result<Vec<Voter>, ClientError> {
        Ok(voters(&quorum(&mut self.execution.client).await?.1))
    }
}

/// The registration goes last, so that the next run still finds the broker after a crash.
async fn remove(client: &mut Client, id: NodeId, voter: Option<&Voter>) -> Result<(), ClientError> {
    if voter.is_some_and(Voter::is_static) {
        print_error(format!(
            "Node {id} stays a dead voter, because the quorum is static. Replace that controller soon."
        ));
    } else if let Some(voter) = voter {
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: id,
            voter_directory_id: voter.directory,
        };
        client.admin_checked(&request).await?;
        print_line(format!("Node {id} is no longer a voter."));
    }
    let is_cleared = matches!(timeout(CONTROLLER_TIMEOUT, clear_configs(client, id)).await, Ok(Ok(())));
    let request = UnregisterBrokerRequest { broker_id: id };
    let answer = client.admin(&request).await?;
    if answer.error_code != ErrorCode::BrokerIdNotRegistered.code() {
        ClientError::check(answer.error_code, answer.error_message.as_deref())?;
    }
    print_line(format!("Broker {id} is unregistered."));
    if !is_cleared {
        print_line(format!(
            "A new broker with this id may inherit a cordon. `ottla decommission --broker {id} --cancel` removes the \
             cordon."
        ));
    }
    Ok(())
}

/// Configs outlive a registration. For a stopped broker, only the active controller itself changes them (KIP-919).
async fn clear_configs(client: &mut Client, id: NodeId) -> Result<(), ClientError> {
    let (answer, partition) = quorum(client).await?;
    let leader = answer.nodes.iter().find(|node| node.node_id == partition.leader_id);
    let listener = leader
        .and_then(|node| node.listeners.first())
        .ok_or_else(ClientError::lost)?;
    let address = Address {
        host: listener.host.to_string(),
        port: listener.port.into(),
    };
    let request = alter_configs([set_or_delete(
        BROKER,
        id,
        &[CORDON, RATES[0], RATES[1]].map(|key| (key, "")),
    )]);
    ClientError::check_all(&ask_once(&address, client.settings(), &request).await?)
}
