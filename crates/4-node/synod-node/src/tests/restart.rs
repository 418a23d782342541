//! What a restart refuses: a replica whose log is gone must not vote, whatever its state still says.

use std::sync::Arc;

use crate::meta::{Applied, RecoveryMarkers};
use crate::{BootError, LogRetention, Member, NodeConfig, PieceSize, Rules, Start, Timing, boot};
use synod_base::disk::{Disk, VirtualDisk};
use synod_base::{ClusterId, Instant, LogIndex, LogStart, NodeId, Term};
use synod_storage::engine::{Engine, MemoryEngine, Space, WriteBatch};
use synod_storage::wal::WalLimits;

#[test]
fn a_restart_without_a_log_is_refused_also_where_the_state_stands_at_a_start() {
    let engine = MemoryEngine::new();
    let me = Member { id: NodeId(1), peer_urls: vec!["h:1".into()], ..Member::default() };
    let disk = VirtualDisk::new(1);
    start(
        &disk,
        &engine,
        Start::Bootstrap(
            vec![me],
            synod_base::ConsensusProtocol::Raft,
            synod_base::FormatVersion::CURRENT,
        ),
    )
    .unwrap();
    // Nothing has been applied since the bootstrap; votes may have been given.
    start(&disk, &engine, Start::Restart).unwrap();
    assert_eq!(without_log(&engine), LogIndex(10));

    // The very position of the last snapshot that was installed.
    let position = LogStart { index: LogIndex(500), term: Term(7) };
    let applied = Applied { position, ..Applied::load(&engine).unwrap() };
    let mut batch = WriteBatch::default();
    applied.save_position(&mut batch);
    RecoveryMarkers { installed: Some(position), ..RecoveryMarkers::default() }.save(&mut batch);
    engine.write(batch).unwrap();
    assert_eq!(without_log(&engine), LogIndex(500));

    for space in Space::ALL {
        engine.clear(space).unwrap();
    }
    assert_eq!(without_log(&engine), LogIndex(0));
}

/// Restarts on an empty disk: refused; how far the state had come.
fn without_log(engine: &MemoryEngine) -> LogIndex {
    let disk = VirtualDisk::new(2);
    let result = start(&disk, engine, Start::Restart);
    assert!(disk.list("wal").unwrap().is_empty(), "a refused start begins no log");
    match result {
        Err(BootError::LogGone { applied }) => applied,
        other => panic!("{other:?}"),
    }
}

fn start(disk: &VirtualDisk, engine: &MemoryEngine, start: Start) -> Result<(), BootError> {
    let config = NodeConfig {
        node: NodeId(1),
        cluster: ClusterId(7),
        name: "n1".into(),
        client_urls: Vec::new(),
        seed: 1,
        min_start_number: 0,
        timing: Timing::default(),
        rules: Rules::default(),
        log_retention: LogRetention::default(),
        wal_limits: WalLimits { segment_bytes: 64 * 1024, max_spares: 1 },
        piece: PieceSize::default(),
    };
    let (disk, engine) = (Arc::new(disk.clone()), Arc::new(engine.clone()));
    boot(disk, engine, config, start, Instant::ZERO).map(drop)
}
