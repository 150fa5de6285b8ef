//! The kinds of events that a broker remembers for each client, for `ottla clients` and `ottla doctor`.

/// What has happened to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientEventKind {
    /// A SASL exchange or a TLS handshake failed.
    AuthenticationFailed,
    /// The broker closed a connection because of a limit, or because it could not serve the request.
    Disconnected,
    /// The ACLs denied a request.
    Denied,
    /// The client exceeded a quota.
    Throttled,
    /// A partition rejected a batch because of its size or content.
    RecordsRejected,
    /// A consumer asked for an offset below the log start offset.
    RecordsDeleted,
    /// A request failed for any other reason.
    RequestFailed,
    /// A producer took over a transactional id, and so fenced the previous one. This is not an error.
    TookOver,
}

impl ClientEventKind {
    const ALL: [ClientEventKind; 8] = [
        Self::AuthenticationFailed,
        Self::Disconnected,
        Self::Denied,
        Self::Throttled,
        Self::RecordsRejected,
        Self::RecordsDeleted,
        Self::RequestFailed,
        Self::TookOver,
    ];

    /// Returns the name on the wire and in JSON output.
    pub fn name(self) -> &'static str {
        match self {
            Self::AuthenticationFailed => "authentication failed",
            Self::Disconnected => "disconnected",
            Self::Denied => "denied",
            Self::Throttled => "throttled",
            Self::RecordsRejected => "records rejected",
            Self::RecordsDeleted => "records deleted",
            Self::RequestFailed => "request failed",
            Self::TookOver => "took over",
        }
    }

    /// Returns `None` for a kind that only a newer broker knows.
    pub fn from_name(name: &str) -> Option<ClientEventKind> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}
