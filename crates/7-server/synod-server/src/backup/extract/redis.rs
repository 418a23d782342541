//! The Redis keys of a backup.

use std::collections::BTreeSet;
use std::io::Read;

use synod_archive::{Part, Reader};
use synod_base::teams;
use synod_redis_server::RdbStream;
use synod_tables::{REDIS_TABLE, Scheme};

use super::{ExtractError, Scratch};

/// Returns an RDB file that is encoded from the scratch directory. A missing partition is empty. Without a
/// team, it has the shared keys.
pub fn extract_redis_keys(
    mut backup: Reader,
    team: Option<&str>,
    mut scratch: Scratch<'_>,
) -> Result<impl Read + use<>, ExtractError> {
    let capture = &backup.manifest.capture;
    let name = team.map_or_else(|| REDIS_TABLE.to_owned(), teams::redis_table);
    let owner = team.map(|team| format!(" of the team {team}")).unwrap_or_default();
    let table = (capture.catalog.tables.iter())
        .find(|table| table.name == name && matches!(table.settings.scheme, Scheme::Slots(_)))
        .ok_or_else(|| ExtractError::NotFound(format!("Redis keys{owner}")))?;
    let mut groups = BTreeSet::new();
    for partition in table.partitions.iter().filter_map(|own| capture.partition(own.group)) {
        if partition.is_damaged() {
            return Err(ExtractError::Damaged(format!("the Redis keys{owner}")));
        }
        groups.insert(partition.group);
    }
    let is_wanted = |part| matches!(part, Part::Keys(group) if groups.contains(&group));
    scratch.load(&mut backup, &is_wanted, &|_, _, _| Ok(()))?;
    Ok(RdbStream::new(groups.into_iter().map(|group| scratch.state(group)).collect())?)
}
