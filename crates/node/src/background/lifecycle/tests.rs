use super::*;
use crate::quorum::controller_channel::{LocalChannel, ResponseFuture, Unreachable};
use crate::quorum::metadata_log::MetadataLog;
use crate::quorum::observer::Observer;
use crate::quorum::replica::Quorum;
use crate::quorum::testing::{Folder, RecordingListener, committed_image, registration};
use ottla_decisions::controller::{Caller, Controller, Moment};
use ottla_messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use ottla_messages::allocate_producer_ids_response::AllocateProducerIdsResponse;
use ottla_messages::alter_partition_request::AlterPartitionRequest;
use ottla_messages::alter_partition_response::AlterPartitionResponse;
use ottla_messages::assign_replicas_to_dirs_request::AssignReplicasToDirsRequest;
use ottla_messages::assign_replicas_to_dirs_response::AssignReplicasToDirsResponse;
use ottla_messages::broker_registration_response::BrokerRegistrationResponse;
use ottla_messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_messages::create_topics_response::CreateTopicsResponse;
use ottla_messages::unregister_broker_request::UnregisterBrokerRequest;

fn timing() -> Timing {
    Timing {
        heartbeat_interval: Duration::from_secs(2),
        register_until: Instant::now() + Duration::from_secs(60),
    }
}

/// A channel that registers brokers, but loses all their heartbeats or refuses them with `error`.
struct Deaf {
    inner: LocalChannel,
    error: Option<ErrorCode>,
    registrations: watch::Sender<u32>,
    heartbeats: watch::Sender<u32>,
}

impl Deaf {
    fn new(node: &Node, error: Option<ErrorCode>) -> Arc<Deaf> {
        Arc::new(Deaf {
            inner: LocalChannel::new(node.quorum.handle()),
            error,
            registrations: watch::Sender::new(0),
            heartbeats: watch::Sender::new(0),
        })
    }
}

impl ControllerChannel for Deaf {
    fn register(&self, request: BrokerRegistrationRequest) -> ResponseFuture<'_, BrokerRegistrationResponse> {
        self.registrations.send_modify(|count| *count += 1);
        self.inner.register(request)
    }

    fn heartbeat(&self, _: BrokerHeartbeatRequest) -> ResponseFuture<'_, BrokerHeartbeatResponse> {
        self.heartbeats.send_modify(|count| *count += 1);
        let refusal = self.error.map(|error| BrokerHeartbeatResponse {
            error_code: error.code(),
            ..Default::default()
        });
        Box::pin(async { refusal.ok_or(Unreachable) })
    }

    fn alter_partition(&self, request: AlterPartitionRequest) -> ResponseFuture<'_, AlterPartitionResponse> {
        self.inner.alter_partition(request)
    }

    fn assign_replicas(
        &self,
        request: AssignReplicasToDirsRequest,
    ) -> ResponseFuture<'_, AssignReplicasToDirsResponse> {
        self.inner.assign_replicas(request)
    }

    fn allocate_producer_ids(
        &self,
        request: AllocateProducerIdsRequest,
    ) -> ResponseFuture<'_, AllocateProducerIdsResponse> {
        self.inner.allocate_producer_ids(request)
    }

    fn create_topics(&self, request: CreateTopicsRequest) -> ResponseFuture<'_, CreateTopicsResponse> {
        self.inner.create_topics(request)
    }
}

struct Node {
    quorum: Quorum,
    published: Arc<Published>,
    heard: Arc<RecordingListener>,
    following: JoinHandle<()>,
}

impl Node {
    async fn start(folder: &Folder) -> Node {
        let quorum = folder.start(&[]).await;
        let published = Arc::new(Published::default());
        let heard = Arc::new(RecordingListener::default());
        let observer = Observer::new(Arc::new(quorum.handle()));
        let listener = heard.clone();
        let publishing = published.clone();
        let following = ottla_system::spawn(async move { observer.run(listener, publishing).await });
        Node {
            quorum,
            published,
            heard,
            following,
        }
    }

    async fn register(&self, incarnation: u8, previous: i64) -> Lifecycle {
        let channel = Arc::new(LocalChannel::new(self.quorum.handle()));
        let request = registration(incarnation, previous);
        Lifecycle::start(request, timing(), channel, self.published.clone())
            .await
            .unwrap()
    }

    async fn stop(self) {
        self.quorum.stop().await.unwrap();
        self.following.abort();
    }
}

#[tokio::test]
async fn a_topic_is_available_again_after_a_broker_restart() {
    let folder = Folder::formatted();
    let node = Node::start(&folder).await;
    let broker = node.register(1, -1).await;
    assert!(broker.ready().await);
    let topic = CreatableTopic {
        name: "a".into(),
        num_partitions: 3,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        ..Default::default()
    };
    let handle = node.quorum.handle();
    let created = handle.submit(move |controller, moment| controller.create_topics(moment, &Caller::any(7), &request));
    assert!(node.published.wait_for(created.await.unwrap().offset).await);
    let image = node.published.image();
    assert!(
        image
            .topic("a")
            .unwrap()
            .partitions()
            .iter()
            .all(|partition| partition.leader == 1)
    );
    let is_shared = |image: &Image| Arc::ptr_eq(image.topic("a")?, handle.image().topic("a")?).then_some(());
    let shared = tokio::time::timeout(Duration::from_secs(60), node.published.wait_until(is_shared));
    assert!(shared.await.is_ok(), "the node keeps one copy of the topic");
    let told = node
        .heard
        .0
        .lock()
        .iter()
        .any(|(_, changes)| changes.partitions.len() == 3);
    assert!(told, "the listener was told before the image was published");
    let epoch = broker.broker_epoch();
    broker.shut_down(Duration::from_secs(10)).await;
    node.stop().await;

    let node = Node::start(&folder).await;
    let broker = node.register(2, epoch).await;
    assert!(broker.ready().await);
    let back = node.published.wait_until(|image| {
        image
            .topic("a")
            .filter(|topic| topic.partitions()[0].leader == 1)
            .cloned()
    });
    let back = back.await.unwrap();
    assert_eq!(back.partitions()[0].leader_epoch, 2);
    node.stop().await;
}

#[tokio::test]
async fn a_broker_that_stops_its_heartbeats_stays_active_until_its_session_ends() {
    let folder = Folder::formatted();
    let node = Node::start(&folder).await;
    let broker = node.register(1, -1).await;
    assert!(broker.ready().await);
    broker.stop_heartbeats().await;
    let image = committed_image(&node.quorum.handle());
    assert!(image.broker(1).unwrap().is_active());
    node.stop().await;
}

#[tokio::test]
async fn a_killed_broker_can_register_again_at_once() {
    let folder = Folder::formatted();
    let node = Node::start(&folder).await;
    assert!(node.register(1, -1).await.ready().await);
    drop(node);
    let node = Node::start(&folder).await;
    assert!(
        node.register(2, -1).await.ready().await,
        "the session of the dead incarnation does not count"
    );
    node.stop().await;
}

#[tokio::test]
async fn a_broker_recovers_if_the_response_to_its_second_registration_is_lost() {
    let folder = Folder::formatted();
    let node = Node::start(&folder).await;
    let channel = Arc::new(LocalChannel::new(node.quorum.handle()));
    let timing = Timing {
        heartbeat_interval: Duration::from_millis(500),
        ..timing()
    };
    let request = registration(1, -1);
    let broker = Lifecycle::start(request.clone(), timing, channel.clone(), node.published.clone());
    let broker = broker.await.unwrap();
    assert!(broker.ready().await);
    // The broker is unregistered. The test registers it again, so that the broker itself never sees the response with
    // its new epoch.
    let gone = UnregisterBrokerRequest { broker_id: 1 };
    let unregister = move |controller: &Controller, _: &mut Moment<'_>| controller.unregister_broker(&gone);
    node.quorum.handle().submit(unregister).await.unwrap();
    let answer = channel.register(request).await.unwrap();
    assert_eq!(answer.error_code, 0);
    assert!(answer.broker_epoch > broker.broker_epoch());
    let back = |image: &Image| {
        let found = image.broker(1)?;
        (found.epoch == answer.broker_epoch && !found.fenced).then_some(())
    };
    let back = timeout_at(
        Instant::now() + Duration::from_secs(20),
        node.published.wait_until(back),
    );
    assert_eq!(back.await, Ok(Some(())));
    node.stop().await;
}

#[tokio::test]
async fn registration_with_a_wrong_cluster_id_fails_after_the_timeout() {
    let folder = Folder::formatted();
    let node = Node::start(&folder).await;
    let channel = Arc::new(LocalChannel::new(node.quorum.handle()));
    let request = BrokerRegistrationRequest {
        cluster_id: "other".into(),
        ..registration(1, -1)
    };
    let timing = Timing {
        register_until: Instant::now(),
        ..timing()
    };
    let started = Lifecycle::start(request, timing, channel, node.published.clone()).await;
    assert_eq!(started.err(), Some(NotRegistered::TooLate));
    node.stop().await;
}

#[tokio::test]
async fn a_broker_that_lacks_a_finalized_feature_does_not_retry_registration() {
    let folder = Folder::formatted();
    let node = Node::start(&folder).await;
    let channel = Arc::new(LocalChannel::new(node.quorum.handle()));
    let mut request = registration(1, -1);
    request
        .features
        .iter_mut()
        .for_each(|feature| feature.max_supported_version = 29);
    let started = Lifecycle::start(request, timing(), channel, node.published.clone()).await;
    assert_eq!(started.err(), Some(NotRegistered::Unsupported));
    node.stop().await;
}

/// A controller that has just recovered starts a new session for each known broker, so heartbeats must not become less
/// frequent.
#[tokio::test]
async fn heartbeats_stay_frequent_while_no_controller_answers() {
    let folder = Folder::formatted();
    let node = Node::start(&folder).await;
    let channel = Deaf::new(&node, None);
    let timing = Timing {
        heartbeat_interval: Duration::from_millis(100),
        ..timing()
    };
    let mut heartbeats = channel.heartbeats.subscribe();
    let broker = Lifecycle::start(registration(1, -1), timing, channel, node.published.clone());
    let broker = broker.await.unwrap();
    // If the pause grew to the heartbeat interval of five seconds, this would take more than a minute.
    let many = timeout_at(
        Instant::now() + Duration::from_secs(30),
        heartbeats.wait_for(|count| *count > 20),
    );
    assert!(many.await.is_ok());
    broker.stop_heartbeats().await;
    node.stop().await;
}

#[tokio::test]
async fn a_broker_that_was_replaced_does_not_take_its_id_back() {
    let folder = Folder::formatted();
    let node = Node::start(&folder).await;
    let channel = Deaf::new(&node, Some(ErrorCode::StaleBrokerEpoch));
    let timing = Timing {
        heartbeat_interval: Duration::from_millis(20),
        ..timing()
    };
    let mut heartbeats = channel.heartbeats.subscribe();
    let old = Lifecycle::start(registration(1, -1), timing, channel.clone(), node.published.clone());
    let old = old.await.unwrap();
    heartbeats.wait_for(|count| *count > 0).await.unwrap();
    let successor = node.register(2, -1).await;
    assert!(successor.ready().await);
    let before = *heartbeats.borrow();
    heartbeats.wait_for(|count| *count > before + 3).await.unwrap();
    assert_eq!(*channel.registrations.borrow(), 1);
    assert!(old.broker_epoch() < successor.broker_epoch());
    old.stop_heartbeats().await;
    node.stop().await;
}
