//! Compares the responses of a broker that cannot reach its controller with those of Apache Kafka's broker.

use bytes::Bytes;
use ottla_config::BrokerConfig;
use ottla_config::voters::Address;
use ottla_messages::Message;
use ottla_messages::alter_client_quotas_request::AlterClientQuotasRequest;
use ottla_messages::alter_configs_request::AlterConfigsRequest;
use ottla_messages::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use ottla_messages::alter_user_scram_credentials_request::AlterUserScramCredentialsRequest;
use ottla_messages::api_versions_response::{ApiVersion, ApiVersionsResponse};
use ottla_messages::create_partitions_request::CreatePartitionsRequest;
use ottla_messages::create_topics_request::CreateTopicsRequest;
use ottla_messages::create_topics_response::CreateTopicsResponse;
use ottla_messages::delete_topics_request::DeleteTopicsRequest;
use ottla_messages::elect_leaders_request::ElectLeadersRequest;
use ottla_messages::envelope_request::EnvelopeRequest;
use ottla_messages::envelope_response::EnvelopeResponse;
use ottla_messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use ottla_messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use ottla_messages::unregister_broker_request::UnregisterBrokerRequest;
use ottla_messages::update_features_request::UpdateFeaturesRequest;
use ottla_messages::wire::Reader;
use ottla_node::quorum::leader::Leader;
use ottla_node::quorum::remote_controller::{NotForwarded, RemoteController, Requester};
use ottla_node::services::ControllerRequest;
use ottla_types::ErrorCode;
use ottla_types::protocol::header;
use ottla_types::protocol::header::Prefix;
use ottla_types::protocol::principal::Principal;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::watch;

fn remote(leader: Option<Leader>, timeout: Duration) -> RemoteController {
    let given = [("node.id", "1"), ("controller.quorum.bootstrap.servers", "127.0.0.1:1")];
    let given = given.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let config = BrokerConfig::from_properties(&given.into()).unwrap();
    RemoteController::new(&config, watch::channel(leader).1, timeout)
}

async fn ask(remote: &RemoteController) -> Result<CreateTopicsResponse, NotForwarded> {
    let requester = Requester {
        principal: &Principal::anonymous(),
        version: 7,
        correlation_id: 5,
        client_id: None,
        address: IpAddr::V4(Ipv4Addr::LOCALHOST),
    };
    let response = remote.forward(&CreateTopicsRequest::default(), &requester).await?;
    Ok(response.read().unwrap())
}

/// Starts a fake controller that answers every Envelope request with this error.
async fn refusing(error: ErrorCode) -> Leader {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port().into();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        while let Ok(size) = stream.read_u32().await {
            let mut frame = vec![0; size as usize];
            stream.read_exact(&mut frame).await.unwrap();
            let prefix = Prefix::read(&frame).unwrap();
            let mut answer = prefix.correlation_id.to_be_bytes().to_vec();
            if prefix.key == header::API_VERSIONS {
                answer.extend_from_slice(&versions().to_bytes(prefix.version));
            } else {
                let refused = EnvelopeResponse {
                    response_data: None,
                    error_code: error.code(),
                };
                answer.push(0);
                answer.extend_from_slice(&refused.to_bytes(prefix.version));
            }
            stream.write_u32(answer.len() as u32).await.unwrap();
            stream.write_all(&answer).await.unwrap();
        }
    });
    let host = "127.0.0.1".into();
    let address = Address { host, port };
    Leader {
        id: 100,
        epoch: 1,
        address,
    }
}

fn versions() -> ApiVersionsResponse {
    ApiVersionsResponse {
        api_keys: vec![ApiVersion {
            api_key: EnvelopeRequest::KEY,
            min_version: 0,
            max_version: 0,
        }],
        ..Default::default()
    }
}

#[tokio::test]
async fn forwarded_requests_time_out_if_no_controller_accepts_them() {
    let timed_out = Some(NotForwarded::Error(ErrorCode::RequestTimedOut));
    assert_eq!(ask(&remote(None, Duration::ZERO)).await.err(), timed_out);
    let elsewhere = refusing(ErrorCode::NotController).await;
    assert_eq!(
        ask(&remote(Some(elsewhere), Duration::from_millis(200))).await.err(),
        timed_out
    );
}

#[tokio::test]
async fn a_controller_that_refuses_an_envelope_is_not_asked_again() {
    let forever = Duration::from_secs(3600);
    for (told, expected) in [
        (ErrorCode::UnsupportedVersion, NotForwarded::Outdated),
        (
            ErrorCode::ClusterAuthorizationFailed,
            NotForwarded::Error(ErrorCode::UnknownServerError),
        ),
    ] {
        let refusing = refusing(told).await;
        assert_eq!(ask(&remote(Some(refusing), forever)).await.err(), Some(expected));
    }
}

/// The expected bytes are the responses of Apache Kafka 4.3.1 after its controller had been offline for a minute,
/// without headers.
#[test]
fn forwarded_requests_that_time_out_get_the_same_responses_as_in_kafka() {
    check::<CreateTopicsRequest>(
        7,
        "03046f6e650000000100010101000474776f000000010001010100000493e00000",
        "0000000003046f6e6500000000000000000000000000000000000700ffffffffffff01000474776f00000000000000000000000000000000000700ffffffffffff010000",
    );
    check::<DeleteTopicsRequest>(
        6,
        "02046f6e650000000000000000000000000000000000000493e000",
        "0000000002046f6e65000000000000000000000000000000000007000000",
    );
    check::<CreatePartitionsRequest>(3, "02046f6e65000000050000000493e00000", "0000000002046f6e650007000000");
    check::<ElectLeadersRequest>(
        2,
        "0002046f6e6503000000000000000100000493e000",
        "00000000000702046f6e6503000000000007000000000001000700000000",
    );
    check::<AlterPartitionReassignmentsRequest>(
        1,
        "0000ea600102046f6e6502000000000200000001000000",
        "000000000100070002046f6e650200000000000700000000",
    );
    check::<ListPartitionReassignmentsRequest>(
        0,
        "0000ea6002046f6e6502000000000000",
        "0000000000070002046f6e650200000000010101000000",
    );
    check::<AlterClientQuotasRequest>(
        1,
        "020205757365720275000213636f6e73756d65725f627974655f7261746540140000000000000000000000",
        "000000000200071754686520726571756573742074696d6564206f75742e0205757365720275000000",
    );
    check::<AlterUserScramCredentialsRequest>(0, "0302620100026101000100", "000000000302610007000002620007000000");
    check::<UpdateFeaturesRequest>(
        2,
        "0000ea60020e6b726166742e76657273696f6e000101000000",
        "0000000000070000",
    );
    check::<UnregisterBrokerRequest>(0, "0000000700", "0000000000070000");
    check::<AlterConfigsRequest>(2, "0202046f6e6501000000", "000000000200070002046f6e650000");
    check::<IncrementalAlterConfigsRequest>(1, "0202046f6e6501000000", "000000000200070002046f6e650000");
}

fn check<R: ControllerRequest>(version: i16, request: &str, answer: &str) {
    let request = R::decode(&mut Reader::new(bytes(request)), version).unwrap();
    let refused = request.refuse(ErrorCode::RequestTimedOut);
    assert_eq!(
        refused.to_bytes(version),
        bytes(answer),
        "{}",
        std::any::type_name::<R>()
    );
}

fn bytes(hex: &str) -> Bytes {
    let digits = (0..hex.len()).step_by(2);
    digits
        .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
        .collect()
}
