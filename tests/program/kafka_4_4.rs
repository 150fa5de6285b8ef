//! A controller whose folder is formatted for Kafka 4.4. Recorded responses of that release are in
//! `protocol-tests/kafka-4.4/`.

use crate::support::client::Client;
use crate::support::waiting::wait_for;
use crate::support::{Broker, Start, TestFolder, roles, tool};
use ottla_messages::api_versions_request::ApiVersionsRequest;
use ottla_messages::api_versions_response::ApiVersionsResponse;
use ottla_messages::controller_registration_request::{ControllerRegistrationRequest, Listener};
use ottla_messages::controller_registration_response::ControllerRegistrationResponse;
use ottla_messages::describe_cluster_request::DescribeClusterRequest;
use ottla_messages::describe_cluster_response::DescribeClusterResponse;
use ottla_messages::unregister_controller_request::UnregisterControllerRequest;
use ottla_messages::unregister_controller_response::UnregisterControllerResponse;
use ottla_messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use ottla_messages::update_features_response::UpdateFeaturesResponse;
use ottla_types::{ErrorCode, Uuid};
use std::fs;

const DYNAMIC_QUORUM: &str = "controller.quorum.bootstrap.servers=127.0.0.1:1";
const STATIC_QUORUM: &str = "controller.quorum.voters=100@127.0.0.1:1";

#[test]
fn a_cluster_begins_at_4_3_unless_4_4_is_chosen() {
    for (quorum, options, level, has_bootstrap_file) in [
        (DYNAMIC_QUORUM, "--standalone", 30, true),
        (DYNAMIC_QUORUM, "--standalone --release-version 4.4", 33, false),
        (STATIC_QUORUM, "--release-version 4.4", 33, false),
    ] {
        let folder = formatted(quorum, options);
        let bootstrap_file = folder.join("data/bootstrap.checkpoint");
        assert_eq!(bootstrap_file.exists(), has_bootstrap_file, "{options}");
        let (_node, mut client) = started(&folder);
        let features = versions(&mut client, ApiVersionsRequest::default()).finalized_features;
        let found = features.iter().find(|row| row.name == "metadata.version");
        assert_eq!(found.map(|row| row.max_version_level), Some(level), "{options}");
        // Other nodes never fetch the first snapshot, so its records must have been copied to the log.
        let log = fs::read(folder.join("data/__cluster_metadata-0/00000000000000000000.log")).unwrap();
        assert!(String::from_utf8_lossy(&log).contains("group.version"), "{options}");
    }
}

#[test]
fn an_unregistered_controller_is_still_gone_after_a_crash() {
    let folder = formatted(DYNAMIC_QUORUM, "--standalone --release-version 4.4");
    let (node, mut client) = started(&folder);
    for controller_id in [7, 8] {
        let listener = Listener {
            name: "CONTROLLER".into(),
            host: "localhost".into(),
            port: 1,
            security_protocol: 0,
        };
        let request = ControllerRegistrationRequest {
            controller_id,
            incarnation_id: Uuid([1; 16]),
            listeners: vec![listener],
            ..Default::default()
        };
        let answer: ControllerRegistrationResponse = client.call(0, &request).unwrap();
        assert_eq!(answer.error_code, 0);
    }
    assert_eq!(unregister(&mut client, 7), ErrorCode::None);
    node.kill();
    let (_node, mut client) = started(&folder);
    assert_eq!(unregister(&mut client, 7), ErrorCode::ControllerIdNotRegistered);
    assert_eq!(unregister(&mut client, 8), ErrorCode::None);
}

#[test]
fn a_running_controller_registers_when_the_metadata_lacks_it() {
    // Controllers cannot register before 3.7.
    let folder = formatted(STATIC_QUORUM, "--release-version 3.6");
    let (_node, mut client) = started(&folder);
    let update = FeatureUpdateKey {
        feature: "metadata.version".into(),
        max_version_level: 30,
        upgrade_type: 1,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest {
        feature_updates: vec![update],
        ..Default::default()
    };
    let answer: UpdateFeaturesResponse = client.call(2, &request).unwrap();
    assert_eq!(answer.error_code, 0);
    let request = DescribeClusterRequest {
        endpoint_type: 2,
        ..Default::default()
    };
    let describe = || client.call::<_, DescribeClusterResponse>(1, &request).unwrap();
    wait_for(describe, |cluster| !cluster.brokers.is_empty());
}

#[test]
fn a_controller_does_not_compare_the_ids_in_api_versions() {
    let folder = formatted(DYNAMIC_QUORUM, "--standalone");
    let (_node, mut client) = started(&folder);
    let request = ApiVersionsRequest {
        cluster_id: Some("other".into()),
        node_id: 7,
        ..Default::default()
    };
    assert_eq!(versions(&mut client, request).error_code, 0);
}

fn formatted(quorum: &str, options: &str) -> TestFolder {
    let folder = TestFolder::make();
    let file = folder.join("server.properties");
    let text = format!(
        "process.roles=controller\nnode.id=100\ncontroller.listener.names=CONTROLLER\n\
         listeners=CONTROLLER://127.0.0.1:0\n{quorum}\nlog.dirs={}\n",
        folder.join("data").display()
    );
    tool::format(&file, &text, &format!("-t {} {options}", roles::CLUSTER));
    folder
}

fn started(folder: &TestFolder) -> (Broker, Client) {
    let file = folder.join("server.properties").display().to_string();
    let node = Start::bare().argument(&file).start();
    let client = node.client();
    (node, client)
}

fn versions(client: &mut Client, request: ApiVersionsRequest) -> ApiVersionsResponse {
    let request = ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..request
    };
    client.call(5, &request).unwrap()
}

fn unregister(client: &mut Client, controller_id: i32) -> ErrorCode {
    let request = UnregisterControllerRequest { controller_id };
    let answer: UnregisterControllerResponse = client.call(0, &request).unwrap();
    ErrorCode::from_code(answer.error_code)
}
