//! The systems that Synod is compared with: which program is run, and its version.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::kafka::broker::kafka_jars;
use crate::work_dir::{installed, target};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    Etcd,
    Valkey,
    Kafka,
    Minio,
    Nginx,
    Haproxy,
    MariaDb,
    DuckDb,
}

impl Peer {
    pub fn name(self) -> &'static str {
        match self {
            Peer::Etcd => "etcd",
            Peer::Valkey => "Valkey",
            Peer::Kafka => "Kafka",
            Peer::Minio => "MinIO",
            Peer::Nginx => "nginx",
            Peer::Haproxy => "HAProxy",
            Peer::MariaDb => "MariaDB",
            Peer::DuckDb => "DuckDB",
        }
    }

    /// `None` if it is not installed.
    pub fn version(self) -> Option<String> {
        let text = match self {
            Peer::Etcd => printed(etcd()?, &["--version"]),
            Peer::Valkey => printed(valkey()?, &["--version"]),
            Peer::Kafka => fs::read_dir(kafka_jars()).ok()?.flatten().find_map(|jar| {
                Some(jar.file_name().to_str()?.strip_prefix("kafka-clients-")?.to_owned())
            }),
            Peer::Minio => {
                let text = printed(minio(), &["--version"])?;
                return text.split_whitespace().nth(2).map(str::to_owned);
            }
            Peer::Nginx => printed(nginx(), &["-v"]),
            Peer::Haproxy => printed("haproxy", &["-v"]),
            Peer::MariaDb => printed("mariadbd", &["--version"]),
            Peer::DuckDb => printed(python(), &["-c", PRINT_PACKAGE_VERSION, self.name()]),
        };
        first_version(&text?).map(str::to_owned)
    }
}

/// The label and the program of Valkey if it is installed, and otherwise of Redis.
pub fn redis_server() -> (&'static str, PathBuf) {
    valkey().map_or_else(|| ("redis", "redis-server".into()), |program| ("valkey", program))
}

/// Prefers that of `.ci/install bench`, which is newer than Debian's.
pub fn nginx() -> PathBuf {
    client("nginx/sbin/nginx").unwrap_or_else(|| "nginx".into())
}

/// Prefers that of `.ci/install bench`, which is newer than Debian's.
pub fn etcd() -> Option<PathBuf> {
    client("etcd/bin/etcd").or_else(|| installed("etcd"))
}

/// SeaweedFS, from `.ci/install bench`.
pub fn weed() -> PathBuf {
    target().join("clients/seaweedfs/bin/weed")
}

/// MinIO, from `.ci/install bench`.
pub fn minio() -> PathBuf {
    target().join("clients/minio/bin/minio")
}

/// The Python of `.ci/install bench`.
pub fn python() -> PathBuf {
    target().join("python/bin/python")
}

/// Valkey's server, if it is installed.
pub fn valkey() -> Option<PathBuf> {
    client("valkey/bin/valkey-server").or_else(|| installed("valkey-server"))
}

fn client(path: &str) -> Option<PathBuf> {
    Some(target().join("clients").join(path)).filter(|program| program.is_file())
}

/// Both output streams, because nginx prints its version as an error.
fn printed(program: impl AsRef<Path>, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program.as_ref()).args(arguments).output().ok()?;
    String::from_utf8([output.stdout, output.stderr].concat())
        .ok()
        .filter(|_| output.status.success())
}

fn first_version(text: &str) -> Option<&str> {
    let numbers = text.split(|letter: char| !letter.is_ascii_digit() && letter != '.');
    numbers.map(|number| number.trim_matches('.')).find(|number| number.contains('.'))
}

const PRINT_PACKAGE_VERSION: &str =
    "import importlib.metadata, sys; print(importlib.metadata.version(sys.argv[1]))";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_the_first_number_with_a_dot() {
        assert_eq!(first_version("Valkey server v=9.1.0 malloc=jemalloc-5.3.0"), Some("9.1.0"));
        assert_eq!(first_version("version 30GB 4.18  linux amd64"), Some("4.18"));
        assert_eq!(first_version("4.4.0.jar"), Some("4.4.0"));
        assert_eq!(first_version("Error 2."), None);
    }
}
