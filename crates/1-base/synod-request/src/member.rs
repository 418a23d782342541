//! A member of the cluster, as the replicated member table knows it.

pub use synod_base::address::host_and_port;
use synod_base::{DecodeError, Decoder, Encoder, NodeId, Wire};

/// One member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Member {
    pub id: NodeId,
    /// Its name; empty until it has started for the first time.
    pub name: String,
    /// Where it listens for peers, as given (`host:port` or `http://host:port`).
    pub peer_urls: Vec<String>,
    /// Where it listens for clients, as URLs; empty until it has started.
    pub client_urls: Vec<String>,
    /// It does not vote.
    pub is_learner: bool,
}

impl Member {
    /// Appends all fields.
    pub fn encode(&self, out: &mut Encoder) {
        self.put(out);
    }

    /// Reads what [`Member::encode`] wrote.
    pub fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        Self::take(input)
    }

    /// The `host:port` of the first peer URL.
    #[must_use]
    pub fn peer_address(&self) -> Option<&str> {
        self.peer_urls.first().map(|url| host_and_port(url))
    }
}
