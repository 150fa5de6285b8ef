//! The pool against a broker that never answers the heartbeats of `User::Markers`.

use super::*;
use crate::quorum::testing::config;
use ottla_decisions::metadata::Replay;
use ottla_messages::Message;
use ottla_messages::heartbeat_request::HeartbeatRequest;
use ottla_messages::leave_group_request::LeaveGroupRequest;
use ottla_messages::register_broker_record::{BrokerEndpoint, RegisterBrokerRecord};
use ottla_types::protocol::header::Prefix;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

const OTHER: NodeId = 2;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Sends the client id of each connection when its first request arrives.
async fn serve(mut stream: TcpStream, opened: mpsc::UnboundedSender<String>) {
    while let Ok(size) = stream.read_u32().await {
        let mut frame = vec![0; size as usize];
        stream.read_exact(&mut frame).await.unwrap();
        let prefix = Prefix::read(&frame).unwrap();
        let client_id = String::from_utf8_lossy(&frame[10..][..frame[9].into()]).into_owned();
        let is_held = prefix.key == HeartbeatRequest::KEY && client_id.contains("marker");
        if prefix.correlation_id == 0 {
            opened.send(client_id).unwrap();
        }
        if !is_held {
            // In version 0, both responses have only an error code.
            let response = [&6_u32.to_be_bytes()[..], &prefix.correlation_id.to_be_bytes(), &[0, 0]];
            stream.write_all(&response.concat()).await.unwrap();
        }
    }
}

async fn start() -> (Arc<BrokerPool>, mpsc::UnboundedReceiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = Arc::new(config(&[]));
    let record = RegisterBrokerRecord {
        broker_id: OTHER,
        fenced: false,
        end_points: vec![BrokerEndpoint {
            name: config.inter_broker_listener.as_str().into(),
            host: "127.0.0.1".into(),
            port: listener.local_addr().unwrap().port(),
            security_protocol: 0,
        }],
        ..Default::default()
    };
    let (mut replay, published) = (Replay::default(), Arc::new(Published::default()));
    replay.apply(0, 1, &record.into()).unwrap();
    published.publish(replay.publish().0);
    let (opened, connections) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, opened.clone()));
        }
    });
    (
        Arc::new(BrokerPool::new(1, published, move || config.clone())),
        connections,
    )
}

async fn ask<Q: Request>(pool: Arc<BrokerPool>, user: User) {
    let answer = timeout(TIMEOUT, pool.ask(user, OTHER, |_| 0, &Q::default())).await;
    answer.unwrap().unwrap();
}

#[tokio::test]
async fn each_user_reuses_its_own_connection() {
    let (pool, mut opened) = start().await;
    for user in [
        User::Metrics,
        User::TxnVerification,
        User::Metrics,
        User::TxnVerification,
    ] {
        ask::<HeartbeatRequest>(pool.clone(), user).await;
    }
    let client_ids = Vec::from_iter(std::iter::from_fn(|| opened.try_recv().ok()));
    assert_eq!(client_ids, ["broker-1-metrics", "broker-1-txn-verification"]);
}

#[tokio::test]
async fn unanswered_requests_are_limited_and_delay_no_other_user_or_api() {
    let (pool, mut opened) = start().await;
    for _ in 0..2 * MAX_IN_FLIGHT {
        tokio::spawn(ask::<HeartbeatRequest>(pool.clone(), User::Markers));
    }
    for _ in 0..MAX_IN_FLIGHT {
        timeout(TIMEOUT, opened.recv()).await.unwrap();
    }
    ask::<HeartbeatRequest>(pool.clone(), User::Metrics).await;
    ask::<LeaveGroupRequest>(pool.clone(), User::Markers).await;
    assert_eq!(
        opened.len(),
        2,
        "only these two requests have opened further connections"
    );
}
