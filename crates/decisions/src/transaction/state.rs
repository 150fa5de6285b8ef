//! State of a transaction, with Kafka's numbers and names.

/// State of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransactionStatus {
    /// The producer has its id and epoch, but has not begun a transaction yet.
    Empty,
    /// The producer has added at least one partition, and has not ended the transaction yet.
    Ongoing,
    /// The transaction will be committed. Some partitions have not received their marker yet.
    PrepareCommit,
    /// The transaction will be aborted. Some partitions have not received their marker yet.
    PrepareAbort,
    /// Every partition has its commit marker. The producer can begin the next transaction.
    CompleteCommit,
    /// Every partition has its abort marker. The producer can begin the next transaction.
    CompleteAbort,
}

/// Each state with its number in the log and its name in responses.
const ALL: [(TransactionStatus, i8, &str); 6] = [
    (TransactionStatus::Empty, 0, "Empty"),
    (TransactionStatus::Ongoing, 1, "Ongoing"),
    (TransactionStatus::PrepareCommit, 2, "PrepareCommit"),
    (TransactionStatus::PrepareAbort, 3, "PrepareAbort"),
    (TransactionStatus::CompleteCommit, 4, "CompleteCommit"),
    (TransactionStatus::CompleteAbort, 5, "CompleteAbort"),
];

/// States that exist in Kafka, but are never seen by a request.
const FLEETING: [&str; 2] = ["Dead", "PrepareEpochFence"];

impl TransactionStatus {
    /// The state's number in the log. It relies on the variants being declared in the order of those numbers.
    pub fn id(self) -> i8 {
        self as i8
    }

    pub fn from_id(id: i8) -> Option<TransactionStatus> {
        ALL.into_iter().find(|known| known.1 == id).map(|known| known.0)
    }

    pub fn name(self) -> &'static str {
        let known = ALL.into_iter().find(|known| known.0 == self);
        known.map_or("", |known| known.2)
    }

    /// Whether Kafka has a state with this name.
    pub fn is_name(name: &str) -> bool {
        FLEETING.contains(&name) || ALL.into_iter().any(|known| known.2 == name)
    }

    pub fn prepared(commit: bool) -> TransactionStatus {
        if commit {
            TransactionStatus::PrepareCommit
        } else {
            TransactionStatus::PrepareAbort
        }
    }

    /// Whether the outcome is decided and markers are being sent.
    pub(crate) fn is_prepared(self) -> bool {
        matches!(self, TransactionStatus::PrepareCommit | TransactionStatus::PrepareAbort)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_states_have_the_same_ids_as_in_kafka() {
        for (state, id, name) in ALL {
            assert_eq!((state.id(), state.name()), (id, name));
            assert_eq!(TransactionStatus::from_id(id), Some(state));
            assert!(TransactionStatus::is_name(name));
        }
        assert_eq!(TransactionStatus::from_id(6), None);
        assert!(TransactionStatus::is_name("Dead") && !TransactionStatus::is_name("dead"));
    }
}
