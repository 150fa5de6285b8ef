//! ControllerRegistration: each controller reports the features that it supports, so that a level is raised only if all
//! controllers support it. UnregisterController removes the report of one that will not come back.

use crate::controller::{Controller, Outcome};
use ottla_messages::controller_registration_request::ControllerRegistrationRequest;
use ottla_messages::controller_registration_response::ControllerRegistrationResponse;
use ottla_messages::register_controller_record::{ControllerEndpoint, ControllerFeature, RegisterControllerRecord};
use ottla_messages::unregister_controller_record::UnregisterControllerRecord;
use ottla_messages::unregister_controller_response::UnregisterControllerResponse;
use ottla_types::{ErrorCode, NodeId};

impl Controller {
    /// Stores the listeners and features of a controller (KIP-919). The record replaces an earlier registration with
    /// the same id.
    pub fn register_controller(
        &self,
        request: &ControllerRegistrationRequest,
    ) -> Outcome<ControllerRegistrationResponse> {
        if !self.level().controller_registration() {
            let message = "The current MetadataVersion is too old to support controller registrations.";
            return Outcome::reply(ControllerRegistrationResponse {
                error_code: ErrorCode::UnsupportedVersion.code(),
                error_message: Some(message.into()),
                ..Default::default()
            });
        }
        let endpoint = |listener: &ottla_messages::controller_registration_request::Listener| ControllerEndpoint {
            name: listener.name.clone(),
            host: listener.host.clone(),
            port: listener.port,
            security_protocol: listener.security_protocol,
        };
        let feature = |feature: &ottla_messages::controller_registration_request::Feature| ControllerFeature {
            name: feature.name.clone(),
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
        };
        let record = RegisterControllerRecord {
            controller_id: request.controller_id,
            incarnation_id: request.incarnation_id,
            zk_migration_ready: false,
            end_points: request.listeners.iter().map(endpoint).collect(),
            features: request.features.iter().map(feature).collect(),
        };
        Outcome::of(vec![record.into()], ControllerRegistrationResponse::default())
    }

    /// Removes the registration of a controller, so that its features no longer prevent upgrades (KIP-1312). The
    /// controller must have left the voter set before.
    pub fn unregister_controller(&self, controller_id: NodeId) -> Outcome<UnregisterControllerResponse> {
        let refuse = |error: ErrorCode, message: &str| {
            Outcome::reply(UnregisterControllerResponse {
                error_code: error.code(),
                error_message: Some(message.into()),
                ..Default::default()
            })
        };
        // A voter that is missing from the check of features could be unable to start after an upgrade (KAFKA-20865).
        if self.settings().quorum.voters.contains(&controller_id) {
            let message = format!("Cannot unregister controller {controller_id} because it is part of the voter set.");
            return refuse(ErrorCode::InvalidRequest, &message);
        }
        if !self.level().controller_unregistration() {
            let message = "The current MetadataVersion is too old to support controller unregistration.";
            return refuse(ErrorCode::UnsupportedVersion, message);
        }
        if !self.image().controllers().any(|known| known.id == controller_id) {
            let message = format!("Controller ID {controller_id} is not currently registered.");
            return refuse(ErrorCode::ControllerIdNotRegistered, &message);
        }
        let record = UnregisterControllerRecord { controller_id };
        Outcome::of(vec![record.into()], UnregisterControllerResponse::default())
    }
}

#[cfg(test)]
mod tests {
    use crate::controller::QuorumFacts;
    use crate::controller::testing::World;

    #[test]
    fn a_voter_cannot_be_unregistered() {
        let mut world = World::new();
        let quorum = QuorumFacts {
            voters: vec![0, 3],
            ..QuorumFacts::default()
        };
        world.controller.follow_quorum(quorum, world.controller.end(), 1);
        let reply = world.run(|controller, _| controller.unregister_controller(3));
        let message = "Cannot unregister controller 3 because it is part of the voter set.";
        assert_eq!((reply.error_code, reply.error_message.as_deref()), (42, Some(message)));
    }
}
