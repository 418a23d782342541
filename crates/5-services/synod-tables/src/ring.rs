//! A hash ring with virtual nodes (Karger et al., 1997).

use synod_base::GroupId;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Points on the ring for each unit of a node's weight.
pub const POINTS_PER_WEIGHT: u32 = 64;

/// A hash ring. Nodes are identified by their index in the list given to [`Ring::new`].
#[derive(Clone, Debug)]
pub struct Ring {
    points: Vec<(u64, usize)>,
    nodes: usize,
}

impl Ring {
    /// Builds a ring from node names and point counts. A node's positions depend only on its name.
    pub fn new<'a>(nodes: impl IntoIterator<Item = (&'a str, u32)>) -> Self {
        let mut ring = Ring { points: Vec::new(), nodes: 0 };
        for (name, count) in nodes {
            let at = |point| xxh3_64_with_seed(name.as_bytes(), u64::from(point));
            ring.points.extend((0..count).map(|point| (at(point), ring.nodes)));
            ring.nodes += 1;
        }
        ring.points.sort_unstable();
        ring
    }

    /// Positions and their nodes, ascending.
    #[must_use]
    pub fn points(&self) -> &[(u64, usize)] {
        &self.points
    }

    /// The distinct nodes in ring order, starting at this position.
    pub fn walk(&self, from: u64) -> impl Iterator<Item = usize> {
        let (before, behind) = self.points.split_at(self.points.partition_point(|p| p.0 < from));
        let mut met = vec![false; self.nodes];
        let all = behind.iter().chain(before).map(|(_, node)| *node);
        all.filter(move |node| !std::mem::replace(&mut met[*node], true)).take(self.nodes)
    }
}

/// Where a partition lies on the ring.
#[must_use]
pub fn position_of(group: GroupId) -> u64 {
    xxh3_64(&group.0.to_be_bytes())
}
