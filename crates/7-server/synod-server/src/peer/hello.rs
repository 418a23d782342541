//! The handshake of a peer connection, which identifies and validates both ends.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::{ClusterId, DecodeError, Decoder, Encoder, FormatVersion, NodeId, Wire};
use synod_node::Member;
use thiserror::Error;

use crate::data_folder::{DirectoryId, DirectoryIds};

/// A node as its peer connections present it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Local {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
}

/// The subject of a gossip connection. The number is the kind byte of its hello.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Topic {
    /// See `protocols/alerts`.
    Alerts = 2,
    /// Where a node takes Redis's clients.
    Redis = 3,
    /// The address of a node's Kafka listener.
    Kafka = 6,
}

/// The data directories that the sender of a hello expects at both ends (`directories.rs`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ExpectedDirectories {
    pub(super) from: DirectoryId,
    /// `None` until the sender has recorded it.
    pub(super) to: Option<DirectoryId>,
    /// The IDs of the sender's directory before its moves, which need format 6.
    pub(super) former: Vec<DirectoryId>,
}

/// The first message of the dialing node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Hello {
    /// A peer that will send frames.
    Peer {
        cluster: ClusterId,
        from: NodeId,
        to: NodeId,
        /// Where it can be dialled.
        peer_url: String,
        /// Released versions neither send nor accept these.
        directories: Option<ExpectedDirectories>,
        /// That of its data directory, and at least 4.
        format: FormatVersion,
    },
    /// A peer that will send the frames of state transfers, beside its other connection.
    Transfer {
        cluster: ClusterId,
        from: NodeId,
        to: NodeId,
        directories: Option<ExpectedDirectories>,
    },
    /// A peer that will ask the questions of direct reads (`reads.rs`). It needs format 5.
    Reads {
        cluster: ClusterId,
        from: NodeId,
        to: NodeId,
        /// A node that has lost its votes must confirm no term.
        directories: Option<ExpectedDirectories>,
    },
    /// A new member that asks for the cluster's id and members. It supports formats up to this one.
    Join { format: FormatVersion },
    /// A peer that will exchange gossip (`gossip.rs`).
    Gossip { topic: Topic, cluster: ClusterId, from: NodeId, to: NodeId },
    /// A member with corrupt files asks to be removed, and added again under a new ID (`replace.rs`).
    Replace { cluster: ClusterId, member: NodeId, peer_urls: Vec<String> },
    /// A new node asks to be added as a learner (`auto_join.rs`).
    Add { cluster_token: String, peer_urls: Vec<String>, format: FormatVersion },
    /// Asks whether the node is healthy (`probe.rs`). If it is not, it closes the connection.
    Probe { cluster: ClusterId, to: NodeId },
    /// Asks for the current services and routes (`registry.rs`).
    Registry { cluster: ClusterId, to: NodeId },
}

/// What the dialled node answers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum HelloAnswer {
    /// Frames may come, the node is healthy, or the member has been replaced or added.
    Welcome,
    /// The response to `Hello::Join`.
    Members(JoinAnswer),
    Refused(HelloRefusal),
}

/// The answer to a member that joins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct JoinAnswer {
    pub(crate) cluster: ClusterId,
    /// Its members, as the node that was asked knows them.
    pub(crate) members: Vec<Member>,
    /// Formats below 4 are sent as 4.
    pub(crate) format: FormatVersion,
    /// Those that the node knows, with its own. Releases up to 0.3.0 neither send nor accept any.
    pub(crate) directories: BTreeMap<NodeId, DirectoryId>,
}

/// Why a handshake is rejected.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub(super) enum HelloRefusal {
    /// Another program, or another version of this one.
    #[error(
        "the peer uses peer protocol version {0}, but this node uses version {PROTOCOL_VERSION}"
    )]
    Version(u32),
    /// Members of two clusters were pointed at each other.
    #[error(
        "the peer belongs to cluster {0}: the two nodes were started with different initial \
         clusters or tokens, or restored from different backups or with different --restore-time"
    )]
    OtherCluster(ClusterId),
    /// The address leads to another node than the dialler thinks.
    #[error("the address belongs to a different node, {0}")]
    OtherNode(NodeId),
    /// Not a hello at all.
    #[error("the peer could not parse the handshake")]
    Malformed,
    #[error("the peer has too many peer connections")]
    TooMany,
    /// There is no node yet.
    #[error("the peer is still starting for the first time")]
    Starting,
    /// One of the two has another data directory than the other has recorded.
    #[error("member {0} has lost its data directory")]
    LostData(NodeId),
    /// The response to `Hello::Replace`, `Hello::Add` or `Hello::Join`, with the reason.
    #[error("{0}")]
    MembersUnchanged(String),
    /// The sender's directory is a copy from before a move. Needs format 6.
    #[error("the member has moved, with another copy of this data directory")]
    Superseded,
}

impl JoinAnswer {
    pub(crate) fn new(cluster: ClusterId, members: Vec<Member>, format: FormatVersion) -> Self {
        JoinAnswer { cluster, members, format, directories: BTreeMap::new() }
    }
}

impl Hello {
    /// Changes it to the form of the next older release. Returns false if there is none.
    pub(super) fn downgrade(&mut self) -> bool {
        match self {
            Hello::Peer { format, .. } | Hello::Join { format } | Hello::Add { format, .. }
                if *format > FormatVersion::V4 =>
            {
                *format = FormatVersion::V4;
                true
            }
            Hello::Peer { directories, .. } => directories.take().is_some(),
            Hello::Join { format } | Hello::Add { format, .. } => {
                std::mem::replace(format, FormatVersion::V3) > FormatVersion::V3
            }
            _ => false,
        }
    }

    /// A frame's body.
    pub(super) fn encode(&self) -> Bytes {
        let mut out = Encoder::new();
        out.u32(MAGIC).u32(PROTOCOL_VERSION);
        if let Hello::Peer { format, .. } | Hello::Join { format } | Hello::Add { format, .. } =
            self
        {
            put_format(*format, &mut out);
        }
        match self {
            Hello::Peer { cluster, from, to, peer_url, directories, .. } => {
                let kind = if directories.is_some() { 4 } else { 0 };
                out.u8(kind).u64(cluster.0).u64(from.0).u64(to.0).str(peer_url);
                directories.iter().for_each(|expected| expected.encode(&mut out));
            }
            Hello::Transfer { cluster, from, to, directories }
            | Hello::Reads { cluster, from, to, directories } => {
                let kind = if matches!(self, Hello::Reads { .. }) { 76 } else { 57 };
                out.u8(kind).u64(cluster.0).u64(from.0).u64(to.0);
                directories.iter().for_each(|expected| expected.encode(&mut out));
            }
            Hello::Gossip { topic, cluster, from, to } => {
                out.u8(*topic as u8).u64(cluster.0).u64(from.0).u64(to.0);
            }
            Hello::Probe { cluster, to } => {
                out.u8(55).u64(cluster.0).u64(to.0);
            }
            Hello::Registry { cluster, to } => {
                out.u8(56).u64(cluster.0).u64(to.0);
            }
            Hello::Join { format } => {
                out.u8(if *format < FormatVersion::V4 { 1 } else { 58 });
            }
            Hello::Add { cluster_token, peer_urls, format } => {
                peer_urls.put(
                    out.u8(if *format < FormatVersion::V4 { 7 } else { 59 }).str(cluster_token),
                );
            }
            Hello::Replace { cluster, member, peer_urls } => {
                peer_urls.put(out.u8(5).u64(cluster.0).u64(member.0));
            }
        }
        out.into_bytes()
    }

    /// Reads what [`Hello::encode`] wrote.
    pub(super) fn decode(body: Bytes) -> Result<Self, HelloRefusal> {
        let mut input = Decoder::new(body);
        let mut prefix = || Ok::<_, DecodeError>((input.u32("magic")?, input.u32("version")?));
        match prefix() {
            Ok((MAGIC, PROTOCOL_VERSION)) => {}
            Ok((MAGIC, _)) => return Err(HelloRefusal::Version(PROTOCOL_VERSION)),
            _ => return Err(HelloRefusal::Malformed),
        }
        Self::decode_rest(input).map_err(|_| HelloRefusal::Malformed)
    }

    fn decode_rest(mut input: Decoder) -> Result<Self, DecodeError> {
        let (format, kind) = take_format_and_kind(&mut input)?;
        let hello = match kind {
            0 | 4 => Hello::Peer {
                format,
                cluster: ClusterId(input.u64("cluster")?),
                from: NodeId(input.u64("from")?),
                to: NodeId(input.u64("to")?),
                peer_url: input.str("peer url")?,
                directories: match kind {
                    0 => None,
                    _ => Some(ExpectedDirectories::decode(&mut input)?),
                },
            },
            57 => Hello::Transfer {
                cluster: ClusterId(input.u64("cluster")?),
                from: NodeId(input.u64("from")?),
                to: NodeId(input.u64("to")?),
                directories: match input.remaining() {
                    0 => None,
                    _ => Some(ExpectedDirectories::decode(&mut input)?),
                },
            },
            76 => Hello::Reads {
                cluster: ClusterId(input.u64("cluster")?),
                from: NodeId(input.u64("from")?),
                to: NodeId(input.u64("to")?),
                directories: match input.remaining() {
                    0 => None,
                    _ => Some(ExpectedDirectories::decode(&mut input)?),
                },
            },
            1 => Hello::Join { format: FormatVersion::V3 },
            58 => Hello::Join { format },
            55 => Hello::Probe {
                cluster: ClusterId(input.u64("cluster")?),
                to: NodeId(input.u64("to")?),
            },
            56 => Hello::Registry {
                cluster: ClusterId(input.u64("cluster")?),
                to: NodeId(input.u64("to")?),
            },
            5 => Hello::Replace {
                cluster: ClusterId(input.u64("cluster")?),
                member: NodeId(input.u64("member")?),
                peer_urls: Wire::take(&mut input)?,
            },
            7 | 59 => Hello::Add {
                format: if kind == 7 { FormatVersion::V3 } else { format },
                cluster_token: Wire::take(&mut input)?,
                peer_urls: Wire::take(&mut input)?,
            },
            2 | 3 | 6 => Hello::Gossip {
                topic: match kind {
                    2 => Topic::Alerts,
                    3 => Topic::Redis,
                    _ => Topic::Kafka,
                },
                cluster: ClusterId(input.u64("cluster")?),
                from: NodeId(input.u64("from")?),
                to: NodeId(input.u64("to")?),
            },
            v => return Err(DecodeError::Invalid { what: "hello kind", value: u64::from(v) }),
        };
        input.finish()?;
        Ok(hello)
    }

    /// Whether a peer's hello fits the node it reached.
    pub(super) fn check(&self, local: &Local) -> Result<(), HelloRefusal> {
        match self {
            Hello::Peer { cluster, .. }
            | Hello::Transfer { cluster, .. }
            | Hello::Reads { cluster, .. }
            | Hello::Gossip { cluster, .. }
            | Hello::Probe { cluster, .. }
            | Hello::Registry { cluster, .. }
            | Hello::Replace { cluster, .. }
                if *cluster != local.cluster =>
            {
                Err(HelloRefusal::OtherCluster(local.cluster))
            }
            Hello::Peer { to, from, .. }
            | Hello::Transfer { to, from, .. }
            | Hello::Reads { to, from, .. }
            | Hello::Gossip { to, from, .. }
                if *to != local.node || *from == local.node =>
            {
                Err(HelloRefusal::OtherNode(local.node))
            }
            Hello::Probe { to, .. } | Hello::Registry { to, .. } if *to != local.node => {
                Err(HelloRefusal::OtherNode(local.node))
            }
            _ => Ok(()),
        }
    }
}

impl ExpectedDirectories {
    pub(super) fn new(ids: &DirectoryIds, peer: NodeId) -> Self {
        let (to, former) = (ids.peers.get(&peer).copied(), ids.former.clone());
        ExpectedDirectories { from: ids.own, to, former }
    }

    fn encode(&self, out: &mut Encoder) {
        out.u64(self.from.0).u64(self.to.map_or(0, |id| id.0));
        for id in &self.former {
            out.u64(id.0);
        }
    }

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        let what = "directory ID";
        let next =
            |input: &mut Decoder| input.u64(what).map(|id| (id != 0).then_some(DirectoryId(id)));
        let required =
            |input: &mut Decoder| next(input)?.ok_or(DecodeError::Invalid { what, value: 0 });
        let (from, to, mut former) = (required(input)?, next(input)?, Vec::new());
        while input.remaining() > 0 {
            former.push(required(input)?);
        }
        Ok(ExpectedDirectories { from, to, former })
    }
}

impl HelloAnswer {
    /// A frame's body.
    pub(super) fn encode(&self) -> Bytes {
        let mut out = Encoder::new();
        out.u32(MAGIC);
        match self {
            HelloAnswer::Welcome => out.u8(0),
            HelloAnswer::Members(answer) => {
                put_format(answer.format, &mut out);
                answer.members.put(out.u8(1).u64(answer.cluster.0));
                for (member, directory) in &answer.directories {
                    out.u64(member.0).u64(directory.0);
                }
                &mut out
            }
            HelloAnswer::Refused(HelloRefusal::Version(ours)) => out.u8(2).u32(*ours),
            HelloAnswer::Refused(HelloRefusal::OtherCluster(ours)) => out.u8(3).u64(ours.0),
            HelloAnswer::Refused(HelloRefusal::OtherNode(ours)) => out.u8(4).u64(ours.0),
            HelloAnswer::Refused(HelloRefusal::Malformed) => out.u8(5),
            HelloAnswer::Refused(HelloRefusal::TooMany) => out.u8(6),
            HelloAnswer::Refused(HelloRefusal::Starting) => out.u8(7),
            HelloAnswer::Refused(HelloRefusal::LostData(member)) => out.u8(8).u64(member.0),
            HelloAnswer::Refused(HelloRefusal::MembersUnchanged(why)) => out.u8(9).str(why),
            HelloAnswer::Refused(HelloRefusal::Superseded) => out.u8(10),
        };
        out.into_bytes()
    }

    /// Reads what [`HelloAnswer::encode`] wrote.
    pub(super) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut input = Decoder::new(body);
        match input.u32("magic")? {
            MAGIC => {}
            v => return Err(DecodeError::Invalid { what: "magic", value: u64::from(v) }),
        }
        let (format, kind) = take_format_and_kind(&mut input)?;
        let answer = match kind {
            0 => HelloAnswer::Welcome,
            1 => {
                let cluster = ClusterId(input.u64("cluster")?);
                let members = Wire::take(&mut input)?;
                let mut directories = BTreeMap::new();
                while input.remaining() > 0 {
                    let (member, what) = (NodeId(input.u64("member")?), "directory ID");
                    match input.u64(what)? {
                        0 => return Err(DecodeError::Invalid { what, value: 0 }),
                        id => directories.insert(member, DirectoryId(id)),
                    };
                }
                HelloAnswer::Members(JoinAnswer { cluster, members, format, directories })
            }
            2 => HelloAnswer::Refused(HelloRefusal::Version(input.u32("version")?)),
            3 => HelloAnswer::Refused(HelloRefusal::OtherCluster(ClusterId(input.u64("cluster")?))),
            4 => HelloAnswer::Refused(HelloRefusal::OtherNode(NodeId(input.u64("node")?))),
            5 => HelloAnswer::Refused(HelloRefusal::Malformed),
            6 => HelloAnswer::Refused(HelloRefusal::TooMany),
            7 => HelloAnswer::Refused(HelloRefusal::Starting),
            8 => HelloAnswer::Refused(HelloRefusal::LostData(NodeId(input.u64("member")?))),
            9 => HelloAnswer::Refused(HelloRefusal::MembersUnchanged(input.str("reason")?)),
            10 => HelloAnswer::Refused(HelloRefusal::Superseded),
            v => return Err(DecodeError::Invalid { what: "answer kind", value: u64::from(v) }),
        };
        input.finish()?;
        Ok(answer)
    }
}

/// From format 5 on, the format precedes the kind of a hello or of its response.
fn put_format(format: FormatVersion, out: &mut Encoder) {
    if format > FormatVersion::V4 {
        format.put(out.u8(WITH_FORMAT));
    }
}

fn take_format_and_kind(input: &mut Decoder) -> Result<(FormatVersion, u8), DecodeError> {
    match input.u8("kind")? {
        WITH_FORMAT => Ok((Wire::take(input)?, input.u8("kind")?)),
        kind => Ok((FormatVersion::V4, kind)),
    }
}

const WITH_FORMAT: u8 = 60;

/// A hello is at most this long.
pub(super) const MAX_HELLO_BYTES: usize = 4 * 1024;

/// The answer is at most this long: it may list members.
pub(super) const MAX_HELLO_ANSWER_BYTES: usize = 256 * 1024;

/// Raised when nodes could misunderstand each other.
const PROTOCOL_VERSION: u32 = 1;

/// "SYNO", little-endian.
const MAGIC: u32 = 0x4f4e_5953;

#[cfg(test)]
mod tests {
    use super::*;

    const JOIN: Hello = Hello::Join { format: FormatVersion::CURRENT };

    #[test]
    fn hellos_and_answers_come_back_as_they_went_out() {
        let peer = |directories| Hello::Peer {
            format: FormatVersion::CURRENT,
            cluster: ClusterId(1),
            from: NodeId(2),
            to: NodeId(3),
            peer_url: "http://h:1".into(),
            directories,
        };
        let expecting =
            |to, former| peer(Some(ExpectedDirectories { from: DirectoryId(4), to, former }));
        let moved = expecting(Some(DirectoryId(5)), vec![DirectoryId(6), DirectoryId(7)]);
        for mut hello in [peer(None), expecting(None, Vec::new()), moved, JOIN] {
            assert_eq!(Hello::decode(hello.encode()), Ok(hello.clone()));
            while hello.downgrade() {
                assert_eq!(Hello::decode(hello.encode()), Ok(hello.clone()));
            }
        }
        let members = vec![Member { id: NodeId(7), name: "n".into(), ..Member::default() }];
        for answer in [
            HelloAnswer::Welcome,
            HelloAnswer::Members(JoinAnswer {
                cluster: ClusterId(9),
                members,
                directories: [(NodeId(7), DirectoryId(8))].into(),
                format: FormatVersion::CURRENT,
            }),
            HelloAnswer::Refused(HelloRefusal::Version(4)),
            HelloAnswer::Refused(HelloRefusal::OtherCluster(ClusterId(4))),
            HelloAnswer::Refused(HelloRefusal::OtherNode(NodeId(4))),
            HelloAnswer::Refused(HelloRefusal::Malformed),
            HelloAnswer::Refused(HelloRefusal::TooMany),
            HelloAnswer::Refused(HelloRefusal::Starting),
            HelloAnswer::Refused(HelloRefusal::LostData(NodeId(4))),
            HelloAnswer::Refused(HelloRefusal::Superseded),
        ] {
            assert_eq!(HelloAnswer::decode(answer.encode()), Ok(answer));
        }
    }

    #[test]
    fn a_hello_of_another_version_or_program_is_told_apart() {
        let mut newer = JOIN.encode().to_vec();
        newer[4] = 9;
        newer.push(1);
        assert_eq!(Hello::decode(newer.into()), Err(HelloRefusal::Version(PROTOCOL_VERSION)));
        let http = Bytes::from_static(b"GET / HTTP/1.1\r\n");
        assert_eq!(Hello::decode(http), Err(HelloRefusal::Malformed));
        let good = JOIN.encode();
        assert_eq!(Hello::decode(good.slice(..8)), Err(HelloRefusal::Malformed));
    }

    #[test]
    fn a_hello_for_another_cluster_or_node_is_refused() {
        let local = Local { cluster: ClusterId(1), node: NodeId(2) };
        let hello = |cluster, from, to| Hello::Peer {
            format: FormatVersion::CURRENT,
            cluster: ClusterId(cluster),
            from: NodeId(from),
            to: NodeId(to),
            peer_url: String::new(),
            directories: None,
        };
        assert_eq!(hello(1, 3, 2).check(&local), Ok(()));
        let cluster = Err(HelloRefusal::OtherCluster(ClusterId(1)));
        assert_eq!(hello(5, 3, 2).check(&local), cluster);
        assert_eq!(hello(1, 3, 4).check(&local), Err(HelloRefusal::OtherNode(NodeId(2))));
        assert_eq!(hello(1, 2, 2).check(&local), Err(HelloRefusal::OtherNode(NodeId(2))));
    }
}
