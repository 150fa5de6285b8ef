//! AllocateProducerIds: hands out blocks of producer ids. No id is handed out twice.

use crate::controller::{Controller, Outcome, Refusal};
use ottla_messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use ottla_messages::allocate_producer_ids_response::AllocateProducerIdsResponse;
use ottla_messages::producer_ids_record::ProducerIdsRecord;
use ottla_types::ErrorCode;

/// Number of producer ids in a block, as in Kafka.
const BLOCK: i32 = 1000;

impl Controller {
    /// Gives the broker the next block. The record stores only where the following block begins, so ids that a broker
    /// has not used when it stops are never used.
    pub fn allocate_producer_ids(
        &self,
        request: &AllocateProducerIdsRequest,
    ) -> Outcome<Result<AllocateProducerIdsResponse, Refusal>> {
        if let Err(refusal) = self.checked_broker(request.broker_id, request.broker_epoch) {
            return Outcome::reply(Err(refusal));
        }
        let first = self.image().next_producer_id().max(self.settings().min_producer_id);
        let Some(next_producer_id) = first.checked_add(BLOCK.into()) else {
            return Outcome::reply(Err(Refusal::bare(ErrorCode::UnknownServerError)));
        };
        let record = ProducerIdsRecord {
            broker_id: request.broker_id,
            broker_epoch: request.broker_epoch,
            next_producer_id,
        };
        let response = AllocateProducerIdsResponse {
            producer_id_start: first,
            producer_id_len: BLOCK,
            ..Default::default()
        };
        Outcome::of(vec![record.into()], Ok(response))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::testing::World;

    #[test]
    fn producer_id_blocks_are_consecutive_and_need_a_current_broker_epoch() {
        let mut world = World::with_brokers(1);
        let epoch = world.epoch(0);
        for (broker_epoch, expected) in [
            (epoch, Ok(0)),
            (epoch, Ok(1000)),
            (epoch + 1, Err(77)),
            (epoch, Ok(2000)),
        ] {
            let request = AllocateProducerIdsRequest {
                broker_id: 0,
                broker_epoch,
            };
            let reply = world.run(|controller, _| controller.allocate_producer_ids(&request));
            let start = reply
                .map(|block| block.producer_id_start)
                .map_err(|refusal| refusal.code.code());
            assert_eq!(start, expected);
        }
    }
}
