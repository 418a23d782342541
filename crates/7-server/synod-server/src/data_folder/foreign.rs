//! Recognizes the data directories of the systems that Synod replaces. A first start on one would serve an
//! empty store without users, which clients would take for their data.

use std::io;
use std::path::Path;

use crate::error::FolderError;

struct System {
    name: &'static str,
    /// Any of these paths identifies it.
    paths: &'static [&'static str],
    migration: &'static str,
}

pub(super) fn refuse(folder: &Path) -> Result<(), FolderError> {
    for System { name, paths, migration } in SYSTEMS {
        if let Some(found) = paths.iter().find(|path| may_exist(folder, path)) {
            let why = format!(
                "it has data of {name} ({found}), which Synod does not serve in place. To migrate \
                 it to an empty directory, {migration}"
            );
            return Err(FolderError::Unusable {
                path: folder.into(),
                source: io::Error::other(why),
            });
        }
    }
    Ok(())
}

/// The other system may have run as another user.
fn may_exist(folder: &Path, path: &str) -> bool {
    folder
        .join(path)
        .try_exists()
        .unwrap_or_else(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

const SYSTEMS: [System; 5] = [
    System {
        name: "etcd",
        paths: &["member/snap"],
        migration: "run `etcdctl snapshot save FILE` against etcd, and then `synod restore FILE`",
    },
    System {
        name: "Redis",
        paths: &["dump.rdb", "appendonlydir", "appendonly.aof"],
        migration: "start a node there and run `synod import redis`",
    },
    System {
        name: "Kafka",
        paths: &["meta.properties"],
        migration: "start a node there and follow docs/guides/topics-migration.md",
    },
    System {
        name: "Consul",
        paths: &["raft/raft.db", "raft/peers.info", "serf/local.snapshot"],
        migration: "start a node there and copy the keys and services through Consul's API",
    },
    System {
        name: "MinIO",
        paths: &[".minio.sys"],
        migration: "start a node there and copy the buckets with an S3 client",
    },
];
