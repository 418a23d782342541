//! The commands that show and change the placement of partitions, and their shared formatting.

mod locate;
mod members;
mod rebalance;
mod ring;
mod wait;

pub use locate::Locate;
pub use members::{Drain, Place, Remove};
pub use rebalance::Rebalance;
pub use ring::RingCommand;
pub use wait::Wait;

use synod::NodeId;
use synod::client::{ClientError, Consistency, Kv, Remote};
use synod::kv::{KeyRange, RangeRequest};
use synod::tables::{CATALOG_PREFIX, GroupStatus, Overview, Partition, Scheme, Table};
use synod_base::readable::counted;

use super::failure::Failure;
use super::output::plain;

/// Whether the asked node tells of a table. It may be an etcd.
pub async fn has_tables(remote: &Remote, consistency: Consistency) -> Result<bool, ClientError> {
    // Keys that start with a dot can outlive the tables.
    has_catalog_keys_besides(remote, &["."], consistency).await
}

/// The same without the deleted tables. It needs no leader.
pub async fn has_live_tables(remote: &Remote) -> Result<bool, ClientError> {
    has_catalog_keys_besides(remote, &[".", "deleted:"], Consistency::Serializable).await
}

async fn has_catalog_keys_besides(
    remote: &Remote,
    ignored: &[&str],
    consistency: Consistency,
) -> Result<bool, ClientError> {
    let count = |prefix: &str| {
        let range = KeyRange::prefix(format!("{CATALOG_PREFIX}{prefix}"));
        let request = RangeRequest { range, limit: 1, keys_only: true, ..RangeRequest::default() };
        remote.range(request, consistency)
    };
    let mut others = 0;
    for prefix in ignored {
        others += count(prefix).await?.1.count;
    }
    Ok(count("").await?.1.count > others)
}

/// Who has a partition; if no replica says so, who should.
pub fn voters<'a>(partition: &'a Partition, standing: Option<&GroupStatus<'a>>) -> &'a [NodeId] {
    standing.map_or(&partition.nodes, |standing| &standing.report.voters)
}

/// The partitions of which this holds, each as `users/3`. Those of deleted tables are left out.
pub fn matching_partitions(
    overview: &Overview,
    holds: impl Fn(&Partition, Option<&GroupStatus<'_>>) -> bool,
) -> Vec<String> {
    partitions_of(overview, |table| !table.is_deleted(), holds)
}

/// The same for these tables.
pub fn partitions_of(
    overview: &Overview,
    is_wanted: fn(&Table) -> bool,
    holds: impl Fn(&Partition, Option<&GroupStatus<'_>>) -> bool,
) -> Vec<String> {
    let (standings, mut found) = (overview.group_statuses(), Vec::new());
    for table in overview.catalog.tables.iter().filter(|table| is_wanted(table)) {
        for (place, partition) in table.partitions.iter().enumerate() {
            if holds(partition, standings.get(&partition.group)) {
                found.push(format!("{}/{place}", table.name));
            }
        }
    }
    found
}

/// How many partitions, and the first of them.
pub fn listed(partitions: &[String]) -> String {
    let first = partitions[..partitions.len().min(MAX_NAMED)].join(", ");
    let more = if partitions.len() > MAX_NAMED { ", …" } else { "" };
    format!("{} ({first}{more})", counted(partitions.len(), "partition"))
}

/// Which keys the partition at this place has.
pub fn keys_of(table: &Table, place: usize) -> String {
    match table.settings.scheme {
        Scheme::Hash(count) => format!("hash % {count} = {place}"),
        Scheme::Modulo(count) => format!("id % {count} = {place}"),
        Scheme::Slots(count) => {
            let slots = synod_resp::slot::span(place as u32, count);
            format!("slots {} to {}", slots.start, slots.end - 1)
        }
        Scheme::Range(_) => {
            let span = table.span(place);
            plain(&match (place, span.to) {
                (0, None) => "all keys".to_owned(),
                (0, Some(to)) => format!("key < {to}"),
                (_, None) => format!("{} <= key", span.from),
                (_, Some(to)) => format!("{} <= key < {to}", span.from),
            })
        }
    }
}

/// `n1,n2`, or `-` for none.
pub fn names(overview: &Overview, nodes: &[NodeId]) -> String {
    cell(&sorted_names(overview, nodes).join(","))
}

fn sorted_names(overview: &Overview, nodes: &[NodeId]) -> Vec<String> {
    let mut names: Vec<String> = nodes.iter().map(|node| overview.name(*node)).collect();
    names.sort();
    names
}

/// The lines of a table that has only its heading yet.
pub fn heading(columns: &str) -> Vec<Vec<String>> {
    vec![columns.split(' ').map(str::to_owned).collect()]
}

fn cell(text: &str) -> String {
    if text.is_empty() { "-".into() } else { plain(text) }
}

fn percent(part: f64, whole: f64) -> String {
    format!("{:.1}%", 100.0 * part / whole)
}

fn member_called(overview: &Overview, name: &str) -> Result<NodeId, Failure> {
    let found = overview.members.iter().find(|member| member.name == name);
    let none = || Failure::Failed(format!("member {name:?} not found; see `synod members list`"));
    found.map(|member| member.id).ok_or_else(none)
}

const MAX_NAMED: usize = 5;
