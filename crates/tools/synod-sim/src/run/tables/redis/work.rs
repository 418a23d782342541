//! What Redis's clients do. A reply of a wrong shape is a panic, which fails its seed.

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use synod_resp::Reply;
use synod_tables::REDIS_TABLE;
use tokio::time::Instant;

use super::connection::{CommandResult, Connection, Failure};
use super::pairs;
use crate::host::MAX_WALL_SKEW;
use crate::run::tables::checker::Account;
use crate::run::tables::work::pause;

/// So many registers are used throughout a run. Others pass, so that `SET NX` finds empty ones.
pub(super) const PERMANENT_REGISTERS: u64 = 3;

#[derive(Clone, Copy)]
pub(super) enum Work {
    Write,
    Count,
    Push,
    Pop,
    Bank,
    Lock,
    Pairs,
}

impl Work {
    pub const ALL: [Work; 7] =
        [Work::Write, Work::Count, Work::Push, Work::Pop, Work::Bank, Work::Lock, Work::Pairs];

    pub async fn run(self, mut redis: Connection, mut rng: Rng) {
        let (redis, rng) = (&mut redis, &mut rng);
        let mut own = redis.checker.open().number();
        while !redis.checker.open().is_closed {
            let done = match self {
                Work::Write => write(redis, rng).await,
                Work::Count => count(redis, rng, own).await,
                Work::Push => push(redis, rng).await,
                Work::Pop => pop(redis, rng).await,
                Work::Bank if rng.u32(..200) == 0 => pause_writes(redis, rng).await,
                Work::Bank if rng.u32(..4) == 0 => audit(redis).await,
                Work::Bank => transfer(redis, rng).await,
                Work::Lock => lock(redis, rng).await,
                Work::Pairs => pairs::write_or_list(redis, rng).await,
            };
            // Of a fresh counter it knows exactly what it must hold.
            if done == Err(Failure::Unknown) {
                own = redis.checker.open().number();
            }
            pause(rng, if matches!(self, Work::Push) { 900 } else { 300 }).await;
        }
    }
}

/// Three connections that count at the same moment, and so share their calls to a leader.
pub(super) async fn count_together(connections: [Connection; 3], mut rng: Rng) {
    let checker = connections[0].checker.clone();
    let mut all = connections.map(|redis| (redis, rng.fork(), checker.open().number()));
    while !checker.open().is_closed {
        let [a, b, c] = all.each_mut().map(|(redis, rng, own)| async move {
            if count(redis, rng, *own).await == Err(Failure::Unknown) {
                *own = redis.checker.open().number();
            }
        });
        tokio::join!(a, b, c);
        pause(&mut rng, 600).await;
    }
}

/// The last look, when all clients have left.
pub(super) async fn read_all(redis: &mut Connection) -> CommandResult<()> {
    for register in 0..PERMANENT_REGISTERS {
        get(redis, register).await?;
    }
    let counters = Vec::from_iter(redis.checker.open().observations.counters.keys().copied());
    for id in counters {
        let least = redis.checker.open().counter(id).least;
        let seen = number(&redis.ask(&["GET", &format!("counter:{id}")]).await?);
        redis.checker.open().see_count(id, least, seen);
    }
    audit(redis).await?;
    tokio::time::sleep(LOCK_TIME + 2 * MAX_WALL_SKEW).await;
    let owner = number(&redis.ask(&["GET", "lock"]).await?);
    redis.checker.open().require(owner == 0, "lock", || format!("that of {owner} does not expire"));
    let left = items(redis.ask(&["LRANGE", "queue", "0", "-1"]).await?);
    redis.checker.open().close_queue(left.iter().map(id_of_element));
    pairs::compare_listings(redis).await
}

pub(super) async fn get(redis: &mut Connection, register: u64) -> CommandResult<u64> {
    let began = redis.checker.open().number();
    let value = number(&redis.ask(&["GET", &format!("register:{register}")]).await?);
    let mut checker = redis.checker.open();
    let ended = checker.number();
    checker.registers.see((register, value), began, ended);
    checker.count("gets");
    Ok(value)
}

async fn write(redis: &mut Connection, rng: &mut Rng) -> CommandResult<()> {
    let passing = PERMANENT_REGISTERS + redis.checker.open().number() / PASSING_MOMENTS;
    let register = if rng.u32(..3) == 0 { passing } else { rng.u64(..PERMANENT_REGISTERS) };
    let expected = if rng.u32(..3) == 0 { None } else { Some(get(redis, register).await?) };
    let began = redis.checker.open().number();
    redis.checker.open().registers.writes.insert((register, began), expected);
    let (key, new) = (format!("register:{register}"), began.to_string());
    let result = match expected {
        None => redis.ask(&["SET", &key, &new]).await,
        Some(0) => redis.ask(&["SET", &key, &new, "NX", "GET"]).await,
        Some(old) => redis.ask(&["EVAL", SWAP, "1", &key, &old.to_string(), &new]).await,
    };
    // What the register holds afterwards.
    let value = result.map(|found| match expected {
        Some(old) if number(&found) != old => number(&found),
        _ => began,
    });
    let mut checker = redis.checker.open();
    if value == Ok(began) {
        checker.count(if expected.is_some() { "swaps" } else { "sets" });
    } else if value != Err(Failure::Unknown) {
        checker.registers.writes.remove(&(register, began));
    }
    let ended = checker.number();
    checker.registers.see((register, value?), began, ended);
    Ok(())
}

/// One pipeline, for everybody's counter and its own.
async fn count(redis: &mut Connection, rng: &mut Rng, own: u64) -> CommandResult<()> {
    let ids = Vec::from_iter((0..rng.u32(1..6)).map(|_| if rng.bool() { own } else { 0 }));
    let mut before =
        BTreeMap::from([0, own].map(|id| (id, redis.checker.open().counter(id).least)));
    for id in &ids {
        redis.checker.open().counter(*id).most += 1;
        redis.send(&["INCR", &format!("counter:{id}")]).await;
    }
    let mut done = Ok(());
    for id in ids {
        match redis.receive().await.map(|reply| number(&reply)) {
            Ok(seen) => {
                redis.checker.open().see_increment(id, before[&id], seen);
                before.insert(id, seen);
            }
            Err(Failure::NotDone) => redis.checker.open().counter(id).most -= 1,
            Err(unknown) => done = Err(unknown),
        }
    }
    done
}

/// Now and then so many that the list needs several pages; mostly so few that pops have to wait.
async fn push(redis: &mut Connection, rng: &mut Rng) -> CommandResult<()> {
    let count = if rng.u32(..40) == 0 { 30 } else { 1 };
    let ids = Vec::from_iter((0..count).map(|_| redis.checker.open().number()));
    let elements = Vec::from_iter(ids.iter().copied().map(element));
    let mut words = vec!["LPUSH", "queue"];
    words.extend(elements.iter().map(String::as_str));
    redis.checker.open().observations.pushed.extend(ids.iter().map(|id| (*id, false)));
    let result = redis.ask(&words).await;
    let pushed = &mut redis.checker.open().observations.pushed;
    match result {
        Ok(_) => pushed.extend(ids.iter().map(|id| (*id, true))),
        Err(Failure::NotDone) => pushed.retain(|id, _| !ids.contains(id)),
        Err(Failure::Unknown) => {}
    }
    result.map(drop)
}

async fn pop(redis: &mut Connection, rng: &mut Rng) -> CommandResult<()> {
    let seconds = ["0.01", "0.1", "2.5"][rng.usize(..3)];
    redis.checker.open().observations.unanswered_pops += 1;
    let result = match rng.u32(..5) {
        0 => redis.ask(&["BRPOP", "empty", "queue", seconds]).await,
        _ => redis.ask(&["BRPOP", "queue", seconds]).await,
    };
    let mut checker = redis.checker.open();
    checker.observations.unanswered_pops -= usize::from(result != Err(Failure::Unknown));
    if let Some(popped) = items(result?).last() {
        checker.see_pop(id_of_element(popped));
        checker.count("pops");
    }
    Ok(())
}

fn element(id: u64) -> String {
    format!("{id:09} ").repeat(10 + id as usize % 60)
}

/// 0, which nobody pushes, if it is damaged.
fn id_of_element(reply: &Reply) -> u64 {
    Some(number(reply)).filter(|id| *reply == Reply::bulk(element(*id))).unwrap_or(0)
}

async fn read(redis: &mut Connection, accounts: &[usize]) -> CommandResult<Vec<Account>> {
    let before = redis.checker.open().newest.clone();
    let mut words = vec!["MGET"];
    words.extend(accounts.iter().map(|account| ACCOUNTS[*account]));
    let mut found = Vec::new();
    for (account, value) in accounts.iter().zip(items(redis.ask(&words).await?)) {
        let seen = match numbers(&value)[..] {
            [version, writer, balance] => Account { version, writer, balance },
            _ => Account::default(),
        };
        redis.checker.open().see(&before, (REDIS_TABLE, *account as u64), seen);
        found.push(seen);
    }
    Ok(found)
}

/// Everybody's counter must stand still during `CLIENT PAUSE`.
async fn pause_writes(redis: &mut Connection, rng: &mut Rng) -> CommandResult<()> {
    let until = Instant::now() + PAUSE_TIME;
    let millis = (PAUSE_TIME + 2 * MAX_WALL_SKEW).as_millis().to_string();
    let expected = std::mem::replace(&mut redis.expected_errors, &["ERR cannot use CLIENT PAUSE"]);
    let reply = redis.ask(&["CLIENT", "PAUSE", &millis, "WRITE"]).await;
    redis.expected_errors = expected;
    if reply? == Reply::OK {
        let before = redis.ask(&["GET", "counter:0"]).await?;
        pause(rng, 300).await;
        let after = redis.ask(&["GET", "counter:0"]).await?;
        let holds = before == after || Instant::now() >= until;
        redis.checker.open().require(holds, "pause", || format!("{before:?} became {after:?}"));
    }
    Ok(())
}

async fn audit(redis: &mut Connection) -> CommandResult<()> {
    let all = read(redis, &Vec::from_iter(0..ACCOUNTS.len())).await?;
    redis.checker.open().audit(&all);
    Ok(())
}

async fn transfer(redis: &mut Connection, rng: &mut Rng) -> CommandResult<()> {
    let from = rng.usize(..ACCOUNTS.len());
    let to = (from + rng.usize(1..ACCOUNTS.len())) % ACCOUNTS.len();
    let (writer, mut written) = (redis.checker.open().number(), Vec::new());
    redis.ask(&["UNWATCH"]).await?;
    redis.ask(&["WATCH", ACCOUNTS[from], ACCOUNTS[to]]).await?;
    for (account, amount) in [(from, writer.wrapping_neg()), (to, writer)] {
        let old = read(redis, &[account]).await?[0];
        let balance = old.balance.wrapping_add(amount);
        written.push((account, Account { version: old.version + 1, writer, balance }));
    }
    redis.ask(&["MULTI"]).await?;
    for (account, Account { version, writer, balance }) in &written {
        redis.ask(&["SET", ACCOUNTS[*account], &format!("{version} {writer} {balance}")]).await?;
    }
    let result = redis.ask(&["EXEC"]).await;
    let mut checker = redis.checker.open();
    if matches!(result, Ok(Reply::NilArray) | Err(Failure::NotDone)) {
        checker.refused.insert(writer);
        return Ok(());
    }
    assert_eq!(items(result?), [Reply::OK, Reply::OK]);
    for (account, new) in written {
        checker.see(&BTreeMap::new(), (REDIS_TABLE, account as u64), new);
    }
    checker.count("transfers");
    Ok(())
}

/// Takes the lock if it is free; then lets go of it, or lets it expire.
async fn lock(redis: &mut Connection, rng: &mut Rng) -> CommandResult<()> {
    let owner = redis.checker.open().number();
    let before = redis.checker.open().observations.tokens.last().copied();
    // Twice the skew leaves room for what clocks round off.
    let until = Instant::now() + (LOCK_TIME - 2 * MAX_WALL_SKEW);
    let (name, millis) = (owner.to_string(), LOCK_TIME.as_millis().to_string());
    if redis.ask(&["SET", "lock", &name, "NX", "PX", &millis]).await? == Reply::Nil {
        return Ok(());
    }
    redis.checker.open().see_lock(owner, Instant::now(), until);
    match redis.ask(&["SYNOD.FENCE", "lock", &name]).await? {
        Reply::Nil => {
            let is_over = Instant::now() >= until;
            redis.checker.open().require(is_over, "lock", || format!("{owner} has lost it early"));
        }
        token => redis.checker.open().see_token(before, number(&token)),
    }
    pause(rng, 200).await;
    if rng.u32(..5) > 0 {
        redis.checker.open().observations.holders.remove(&owner);
        redis.ask(&["EVAL", UNLOCK, "1", "lock", &name]).await?;
    }
    Ok(())
}

/// The first of them, or 0.
pub(super) fn number(reply: &Reply) -> u64 {
    numbers(reply).first().copied().unwrap_or(0)
}

fn numbers(reply: &Reply) -> Vec<u64> {
    let parse = |word: &str| word.parse().expect("only numbers are written");
    match reply {
        Reply::Nil => Vec::new(),
        Reply::Int(number) => vec![*number as u64],
        Reply::Bulk(text) => String::from_utf8_lossy(text).split_whitespace().map(parse).collect(),
        other => panic!("{other:?} has no numbers"),
    }
}

pub(super) fn items(reply: Reply) -> Vec<Reply> {
    match reply {
        Reply::Array(items) => items,
        Reply::NilArray => Vec::new(),
        other => panic!("{other:?} is no array"),
    }
}

/// Of three partitions each has at least two.
const ACCOUNTS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const PASSING_MOMENTS: u64 = 200;
const PAUSE_TIME: Duration = Duration::from_millis(400);
const LOCK_TIME: Duration = Duration::from_millis(1_500);

const SWAP: &str = "local old = redis.call('GET', KEYS[1]) \
    if old == ARGV[1] then redis.call('SET', KEYS[1], ARGV[2]) end return old";
const UNLOCK: &str = "if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('DEL', KEYS[1]) end";
