//! Shortens the lists of segment files that a host sends, so that each message fits into a frame.

use std::cmp::Reverse;

use synod_request::repair::Quarantine;
use synod_storage::files::FileTable;

/// For the receiver of a snapshot. A file that it does not list is sent to it again.
pub(crate) fn keep_largest(files: FileTable) -> FileTable {
    if files.len() <= MAX_LISTED_FILES {
        return files;
    }
    let mut files = Vec::from_iter(files);
    files.select_nth_unstable_by_key(MAX_LISTED_FILES, |(_, own)| Reverse(own.length));
    files.into_iter().take(MAX_LISTED_FILES).collect()
}

/// Each replica gets an equal share. Its other files are listed once these are repaired or given up.
pub(crate) fn keep_first_damaged(mut quarantines: Vec<Quarantine>) -> Vec<Quarantine> {
    let share = MAX_LISTED_FILES.div_ceil(quarantines.len().max(1));
    quarantines.iter_mut().for_each(|own| own.files.truncate(share));
    quarantines
}

/// Each takes about 15 bytes at most.
const MAX_LISTED_FILES: usize = 400_000;

#[cfg(test)]
mod tests {
    use synod_base::limits::{MAX_ENTRY_BYTES, MAX_PEER_FRAME_BYTES};
    use synod_base::{GroupId, Wire};
    use synod_storage::files::Contents;

    use super::*;

    /// Other messages may precede a list in its frame.
    const ROOM_BYTES: usize = MAX_PEER_FRAME_BYTES - MAX_ENTRY_BYTES;

    #[test]
    fn a_snapshot_lists_the_largest_files_that_fit_into_a_frame() {
        let numbers = (1u64 << 30..).take(MAX_LISTED_FILES + 1);
        let files = numbers.map(|number| (number, Contents { length: number, checksum: u32::MAX }));
        let listed = keep_largest(files.collect());
        assert_eq!(listed.keys().next(), Some(&((1 << 30) + 1)));
        assert!(listed.to_bytes().len() < ROOM_BYTES);
    }

    #[test]
    fn millions_of_damaged_files_fit_into_a_frame_and_hide_no_replica() {
        let files = vec![(1 << 30, (1 << 30, u32::MAX)); 65_000];
        let one = Quarantine { group: GroupId(2), reason: String::new(), files };
        let listed = keep_first_damaged(vec![one; 32]);
        assert_eq!(listed.iter().filter(|own| !own.files.is_empty()).count(), 32);
        assert!(listed.to_bytes().len() < ROOM_BYTES);
    }
}
