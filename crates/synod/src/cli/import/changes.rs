//! [`Writes`]: tells from `INFO` whether a source was written to while it was copied.
//!
//! Redis resets its count of changes with each save, and its replication offset also grows with pings. So
//! the calls of commands that may write are counted too. They include those of scripts and of a master.

use synod_resp::Reply;
use synod_resp::commands::{self, WRITE};

use super::{Address, Connection, Failure, Outcome};

/// Two numbers that each write changes both of; `None` if the source does not tell.
pub struct Writes(Option<(u64, u64)>);

impl Writes {
    pub fn of(source: &Address) -> Result<Writes, Failure> {
        Ok(Writes(match Connection::open(source)?.call(&["INFO", "all"])? {
            Reply::Bulk(info) => count(&String::from_utf8_lossy(&info)),
            _ => None,
        }))
    }

    /// Fails if the source has had a write since.
    pub fn check(&self, source: &Address) -> Outcome {
        match self.0.zip(Writes::of(source)?.0) {
            Some((before, after)) if before.0 != after.0 && before.1 != after.1 => {
                return Err(Failure::Failed(format!(
                    "{source} was written to during the import, and the target may lack those writes; \
                     stop all writers and import into an empty target, or use `synod move follow`"
                )));
            }
            Some(_) => {}
            None => {
                eprintln!("note: INFO does not tell whether {source} changed during the import")
            }
        }
        Ok(())
    }
}

fn count(info: &str) -> Option<(u64, u64)> {
    let number =
        |name: &str| info.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok());
    let changes = number("rdb_changes_since_last_save:")?;
    if info.contains("synod_version:") {
        // Synod counts calls for each node, but changes for the cluster. They include expired keys.
        let changes = changes.wrapping_sub(number("expired_keys:")?);
        return Some((changes, changes));
    }
    let save = number("rdb_saves:").or_else(|| number("rdb_last_save_time:")).unwrap_or(0);
    let calls = info.lines().filter_map(write_calls).fold(0, u64::wrapping_add);
    Some((changes ^ save.rotate_left(32), if info.contains("cmdstat_") { calls } else { changes }))
}

/// Of a line like `cmdstat_set:calls=7,usec=9`.
fn write_calls(line: &str) -> Option<u64> {
    let (name, rest) = line.strip_prefix("cmdstat_")?.split_once(":calls=")?;
    let may_write = commands::named(name.as_bytes()).is_none_or(|spec| spec.is(WRITE));
    rest.split(',').next()?.parse().ok().filter(|_| may_write)
}

#[cfg(test)]
mod tests {
    use super::count;

    #[test]
    fn writes_count_and_reads_and_expired_keys_do_not() {
        let redis = "rdb_changes_since_last_save:0\r\ncmdstat_get:calls=9,usec=1\r\n\
                     cmdstat_set:calls=2,usec=1\r\ncmdstat_xgroup|create:calls=1,usec=1\r\n";
        let synod = "synod_version:1\r\nrdb_changes_since_last_save:7\r\nexpired_keys:2\r\n";
        assert_eq!([redis, synod, ""].map(count), [Some((0, 3)), Some((5, 5)), None]);
    }
}
