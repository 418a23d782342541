//! Pairs of new keys, each written by one `MSET`, and the commands that list the keyspace. No
//! command ever names such a key again, so only a listing can resolve an abandoned transaction.
//!
//! - `listing`: `KEYS` or `SCAN` lacks a key of a pair that was acknowledged or partly seen before
//!   the command began, or `KEYS`, `SCAN` and `DBSIZE` disagree after all clients have stopped.

use std::collections::BTreeSet;

use fastrand::Rng;
use synod_resp::Reply;

use super::connection::{CommandResult, Connection};
use super::work::items;
use crate::run::tables::checker::TableChecker;

type Names = BTreeSet<String>;

/// Writes a pair, or now and then lists them.
pub(super) async fn write_or_list(redis: &mut Connection, rng: &mut Rng) -> CommandResult<()> {
    match rng.u32(..40) {
        0 => return keys(redis).await.map(drop),
        1 => return scan(redis).await.map(drop),
        _ => {}
    }
    let pair = redis.checker.open().number();
    let [left, right] = names_of(pair);
    redis.ask(&["MSET", &left, "1", &right, "1"]).await?;
    let mut checker = redis.checker.open();
    checker.observations.decided_pairs.insert(pair);
    checker.count("pairs");
    Ok(())
}

/// When all clients have left. The first command repairs what the others would find, so they take
/// turns in being first.
pub(super) async fn compare_listings(redis: &mut Connection) -> CommandResult<()> {
    let (first, mut counts) = (redis.checker.open().number(), Vec::new());
    for turn in first..first + 3 {
        counts.push(match turn % 3 {
            0 => ("KEYS", Reply::Int(keys(redis).await?.len() as i64)),
            1 => ("SCAN", Reply::Int(scan(redis).await?.len() as i64)),
            _ => ("DBSIZE", redis.ask(&["DBSIZE"]).await?),
        });
    }
    let agree = counts.iter().all(|(_, count)| *count == counts[0].1);
    redis.checker.open().require(agree, "listing", || format!("{counts:?}"));
    // Whatever was seen in part must be whole now.
    keys(redis).await.map(drop)
}

async fn keys(redis: &mut Connection) -> CommandResult<Names> {
    let decided = redis.checker.open().observations.decided_pairs.clone();
    let names = Names::from_iter(items(redis.ask(&["KEYS", "*"]).await?).iter().map(text));
    redis.checker.open().see_listing("KEYS", &decided, &names);
    Ok(names)
}

async fn scan(redis: &mut Connection) -> CommandResult<Names> {
    let decided = redis.checker.open().observations.decided_pairs.clone();
    let (mut cursor, mut names) = ("0".to_owned(), Names::new());
    loop {
        let page = items(redis.ask(&["SCAN", &cursor, "COUNT", "200"]).await?);
        names.extend(items(page[1].clone()).iter().map(text));
        cursor = text(&page[0]);
        if cursor == "0" {
            redis.checker.open().see_listing("SCAN", &decided, &names);
            return Ok(names);
        }
    }
}

impl TableChecker {
    /// `decided` are the pairs that were known to exist when the command began.
    fn see_listing(&mut self, command: &str, decided: &BTreeSet<u64>, names: &Names) {
        let wanted = decided.iter().flat_map(|pair| names_of(*pair));
        let missing = Vec::from_iter(wanted.filter(|name| !names.contains(name)));
        self.require(missing.is_empty(), "listing", || format!("{command} lacks {missing:?}"));
        let pair_of = |name: &String| name.strip_prefix("pair:")?.split_once(':')?.0.parse().ok();
        self.observations.decided_pairs.extend(names.iter().filter_map::<u64, _>(pair_of));
        self.count("listings");
    }
}

fn names_of(pair: u64) -> [String; 2] {
    ["left", "right"].map(|side| format!("pair:{pair}:{side}"))
}

fn text(reply: &Reply) -> String {
    let Reply::Bulk(bytes) = reply else { panic!("{reply:?} is no string") };
    String::from_utf8_lossy(bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_a_pair_may_be_listed_only_by_a_command_that_is_concurrent_with_it() {
        let (mut checker, half) =
            (TableChecker::default(), Names::from(["pair:7:left".to_owned()]));
        for violations in [0, 1] {
            let decided = checker.observations.decided_pairs.clone();
            checker.see_listing("KEYS", &decided, &half);
            assert_eq!(checker.close().len(), violations);
        }
    }
}
