//! The record of a restored cluster that has not replaced its original, and the search for that original.

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use synod_base::ClusterId;

use crate::peer::{Dialer, Occupant, identify};

/// Only root may change keys with this prefix, and nodes may do so when the store is full.
pub(super) const KEY: &str = "synod/backup/original";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    pub state: State,
    /// The members of the original. After the restore of a copy's backup, also those of its originals.
    pub peers: Vec<Peer>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    /// The IDs of the restored members that have not looked for the original yet.
    Undecided(Vec<u64>),
    /// The operator has asked for a copy.
    Requested,
    /// A clause that says how the original was found.
    Found(String),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Peer {
    pub cluster: u64,
    /// `host:port`.
    pub address: String,
    /// A restored member has this address too.
    pub is_reused: bool,
}

impl Record {
    /// A value that cannot be read leaves the cluster a copy, which a promotion can end.
    pub fn decode(value: &[u8]) -> Record {
        serde_json::from_slice(value).unwrap_or_else(|error| Record {
            state: State::Found(format!("the key {KEY} cannot be read: {error}")),
            peers: Vec::new(),
        })
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("it has no maps")
    }

    pub fn is_copy(&self) -> bool {
        !matches!(self.state, State::Undecided(_))
    }

    /// Asks all addresses of the original, and describes the first at which it may be running.
    /// `restored` is the ID of this cluster, which a restore does not know yet.
    pub async fn find_original(
        &self,
        dialer: &Dialer,
        restored: Option<ClusterId>,
    ) -> Option<String> {
        let asked = self.peers.iter().map(|peer| identify(dialer, &peer.address));
        let mut answers = self.peers.iter().zip(join_all(asked).await);
        answers.find_map(|(peer, found)| peer.judge(found, restored))
    }
}

impl Peer {
    fn judge(&self, occupant: Occupant, restored: Option<ClusterId>) -> Option<String> {
        let address = &self.address;
        match occupant {
            Occupant::Member(ClusterId(id)) if id == self.cluster => {
                Some(format!("a member of the original answers at {address}"))
            }
            // A restore or a recovery of the original has given it another ID.
            Occupant::Member(id) if restored.is_some_and(|restored| restored != id) => {
                Some(format!(
                    "another cluster answers at {address}, the address of a member of the original"
                ))
            }
            // A secure original tells a copy without its key nothing.
            Occupant::Unknown if !self.is_reused => Some(format!(
                "a server listens at {address}, the address of a member of the original"
            )),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_server_counts_as_the_original_unless_it_may_be_a_restored_member() {
        let occupants = [7, 8].map(|id| Occupant::Member(ClusterId(id)));
        let occupants = [occupants[0], occupants[1], Occupant::None, Occupant::Unknown];
        let judge = |is_reused| {
            let peer = Peer { cluster: 7, address: "n1:2380".into(), is_reused };
            occupants.map(|occupant| peer.judge(occupant, Some(ClusterId(8))).is_some())
        };
        assert_eq!(judge(false), [true, false, false, true]);
        assert_eq!(judge(true), [true, false, false, false]);
    }

    #[test]
    fn a_third_cluster_counts_as_the_original_once_the_restored_one_knows_its_id() {
        let peer = Peer { cluster: 7, address: "n1:2380".into(), is_reused: false };
        let judge = |restored| peer.judge(Occupant::Member(ClusterId(9)), restored).is_some();
        assert_eq!([None, Some(ClusterId(8))].map(judge), [false, true]);
    }

    #[test]
    fn an_unreadable_record_is_that_of_a_copy() {
        let undecided = Record { state: State::Undecided(vec![1]), peers: Vec::new() };
        assert_eq!(Record::decode(&undecided.encode()), undecided);
        assert!(Record::decode(b"{").is_copy());
    }
}
