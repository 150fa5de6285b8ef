//! The rows of the fault model in `docs/reference/durability.md`.

/// A kind of fault. Tier A is survived without an operator, tier B is detected, and tier C has no promise beyond
/// Kafka's. A scenario may change its expectation only if its row is in tier B or C.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Row {
    /// Processes are killed or paused, and messages are lost, late or repeated. Also for scenarios without a fault.
    A1,
    /// The power fails.
    A2,
    /// A disk is full, file descriptors run out, or a write or a flush fails.
    A3,
    /// A broker's disk dies or is replaced.
    A4,
    /// One replica has flipped bits, bad sectors, short or missing segments, or no folder.
    A5,
    /// A whole log dir is an older copy.
    A6,
    /// An index, a snapshot, a checkpoint or a hidden file is lost or unreadable.
    A7,
    /// Replicas of an uncompacted log are damaged in different batches.
    A8,
    /// Kafka and Ottla take turns in a folder.
    A9,
    /// Remote storage fails, hangs or is slow.
    A10,
    /// A copy to remote storage or a deletion there is interrupted.
    A11,
    /// Flushed records have no intact copy in reach, or all replicas of a compacted log are damaged.
    B1,
    /// The leader has lost its end, and a replica that may have it stays away.
    B2,
    /// All electable replicas have lost their end.
    B3,
    /// A repair lacks room or rights.
    B4,
    /// A log dir is foreign or not mounted, or the log of a lone controller is damaged.
    B5,
    /// An object in remote storage is missing or damaged.
    B6,
    /// The credentials for remote storage are wrong, or its bucket is missing.
    B7,
    /// Unflushed records or markers are lost on all replicas.
    C1,
    /// An only replica loses its beginning, its end, or a coordinator's records.
    C2,
    /// Files of different ages are mixed, a controller is restored, or ids are reused.
    C3,
    /// Flushes, memory or clocks are wrong, or a replica is away for longer than `delete.retention.ms`.
    C4,
    /// Everything else.
    C5,
}

impl Row {
    pub fn parse(name: &str) -> Result<Row, &'static str> {
        use Row::*;
        let all = [
            A1, A2, A3, A4, A5, A6, A7, A8, A9, A10, A11, B1, B2, B3, B4, B5, B6, B7, C1, C2, C3, C4, C5,
        ];
        let found = all.into_iter().find(|row| format!("{row:?}") == name);
        found.ok_or("the rows are A1 to A11, B1 to B7 and C1 to C5")
    }
}
