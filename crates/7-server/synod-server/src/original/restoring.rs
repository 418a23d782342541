//! Writes the record into a restored store, and looks for the original once.
//!
//! All members must restore the same state, but each may see something else of the original. So a finding
//! goes into a file of the data directory, from which the node records it.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::{panic, thread};

use synod_archive::BackupError;
use synod_base::address::host_and_port;
use synod_node::Member;
use synod_state::Machine;
use synod_state::kv::{Command, Kv, PutRequest};
use synod_storage::engine::{Engine, WriteBatch};
use synod_worker::JOBS_PAUSED_KEY;

use super::decision::read_record;
use super::record::{KEY, Peer, Record, State};
use crate::backup::BackupRestoreError;
use crate::peer::Dialer;
use crate::server::make_runtime;

/// It has the clause of [`State::Found`].
pub(crate) const FINDING_FILE: &str = "original.txt";

/// `original` is the backup's cluster ID and peer URLs, and `members` are those of the restored cluster.
/// Returns whether the cluster is known to be a copy.
pub(crate) fn record_original(
    engine: &Arc<dyn Engine>,
    folder: &Path,
    (cluster, peer_urls): (u64, &[String]),
    members: &[Member],
    is_requested: bool,
) -> Result<bool, BackupRestoreError> {
    let mut kv = Kv::load(engine.clone())?;
    let undecided = State::Undecided(members.iter().map(|member| member.id.0).collect());
    let (state, mut peers) = match read_record(&kv)? {
        Some(earlier) if earlier.is_copy() => (earlier.state, earlier.peers),
        earlier => (undecided, earlier.map(|record| record.peers).unwrap_or_default()),
    };
    let addresses = peer_urls.iter().map(|url| host_and_port(url).to_owned());
    peers.extend(addresses.map(|address| Peer { cluster, address, is_reused: false }));
    for peer in &mut peers {
        let mut urls = members.iter().flat_map(|member| &member.peer_urls);
        peer.is_reused = urls.any(|url| host_and_port(url) == peer.address);
    }
    let record = Record { state: if is_requested { State::Requested } else { state }, peers };

    let mut batch = WriteBatch::default();
    for (key, value) in [(KEY, record.encode()), (JOBS_PAUSED_KEY, Vec::new())] {
        let put = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
        let done = kv.execute(&Command::Put(put), &mut batch)?;
        done.expect("a command without a lease is not refused");
    }
    engine.write(batch)?;
    Ok(record.is_copy() || look_for_original(&record, folder).map_err(BackupError::Io)?)
}

fn look_for_original(record: &Record, folder: &Path) -> io::Result<bool> {
    let look = || {
        let runtime = make_runtime()?;
        let finding = runtime.block_on(record.find_original(&Dialer::default(), None));
        // A name may still be looked up.
        runtime.shutdown_background();
        io::Result::Ok(finding)
    };
    // The caller's thread may belong to a runtime.
    let looked = thread::scope(|scope| scope.spawn(look).join());
    let Some(finding) = looked.unwrap_or_else(|cause| panic::resume_unwind(cause))? else {
        return Ok(false);
    };
    let mut file = File::create(folder.join(FINDING_FILE))?;
    file.write_all(finding.as_bytes())?;
    file.sync_all().map(|()| true)
}
