//! A partition beside a real Valkey: both get the same random commands, and must give the same replies,
//! publish the same events, and end with the same keys. `SYNOD_REDIS_SEEDS=300` tries more of them.

mod deviations;
mod equivalence;
mod eviction;
mod families;
mod generator;
mod invalidations;
mod large;
mod listings;
mod moving;
mod partition;
mod recent_commands;
mod redis;
mod site_deadlines;
mod site_export;
mod site_mesh;
mod site_returns;
mod site_staging;
mod site_tokens;
mod sites;
mod standalone;

use bytes::Bytes;
use synod_resp::{Protocol, Reply};

use generator::{Generator, templates};
use partition::Partition;
use redis::{Redis, texts};

/// All but `expired`, which comes when a sweep likes.
const EVENT_CLASSES: &str = "Eg$lshztn";
const EVENT_CHANNELS: &str = "__keyevent*";

const COMMANDS_PER_TEMPLATE: usize = 20;

/// The words that mutations insert.
const WRONG: &str = "KEY|KEY|KEY|x||0|-1|nan|1.5|9223372036854775807|-9223372036854775807|\
    -9223372036854775808|9223372036854775808";

macro_rules! tests {
    ($($name:ident: $family:ident,)*) => {$(
        #[test]
        fn $name() {
            compare(families::$family);
        }
    )*};
}

tests! {
    strings_are_as_in_redis: STRINGS,
    keys_and_their_times_are_as_in_redis: KEYS,
    lists_are_as_in_redis: LISTS,
    sets_are_as_in_redis: SETS,
    hashes_are_as_in_redis: HASHES,
    sorted_sets_are_as_in_redis: SORTED_SETS,
    places_are_as_in_redis: GEO,
    sorting_is_as_in_redis: SORTING,
    bitmaps_are_as_in_redis: BITS,
    hyperloglogs_count_as_in_redis: HYPERLOGLOG,
    streams_are_as_in_redis: STREAMS,
}

/// Tells the first difference of each seed.
fn compare(family: &str) {
    let Some(mut redis) = Redis::start() else { return };
    let differences = Vec::from_iter(seeds().filter_map(|seed| {
        let protocol = [Protocol::Resp2, Protocol::Resp3][seed as usize % 2];
        let partition = Partition::new(protocol, redis.reset(protocol));
        let mut both = Both { partition, redis: &mut redis };
        let difference = both.play(family, seed).and_then(|()| both.read_all()).err()?;
        Some(format!("seed {seed}: {difference}"))
    }));
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

struct Both<'a> {
    partition: Partition,
    redis: &'a mut Redis,
}

impl Both<'_> {
    fn play(&mut self, family: &str, seed: u64) -> Result<(), String> {
        let (mut generator, own) = (Generator::new(seed), templates(family));
        for template in templates(families::FILL) {
            self.run(&generator.command(template), false)?;
        }
        for _ in 0..own.len() * COMMANDS_PER_TEMPLATE {
            let template = generator.rng.choice(&own).unwrap();
            let mut command = generator.command(template);
            let is_mutated = !template.starts_with('!') && generator.rng.u8(..4) == 0;
            if is_mutated {
                generator.mutate(&mut command, WRONG);
            }
            if !deviations::sorts_an_empty_number(&command, self.redis) {
                self.run(&command, is_mutated)?;
            }
            if generator.rng.u8(..150) == 0 {
                self.partition.change_leader();
            }
        }
        Ok(())
    }

    /// Of the two databases that templates use.
    fn read_all(&mut self) -> Result<(), String> {
        self.partition.change_leader();
        for _ in 0..2 {
            for key in texts(self.run(&words("keys *"), false)?) {
                let reads = "type _; pexpiretime _; get _; lrange _ 0 -1; smembers _; hgetall _
                    zrange _ 0 -1 withscores; zcard _; xinfo stream _ full count 0";
                for read in templates(reads) {
                    let named = |word| if word == "_" { key.clone() } else { word };
                    self.run(&Vec::from_iter(words(read).into_iter().map(named)), false)?;
                }
            }
            self.run(&words("swapdb 0 1"), false)?;
        }
        Ok(())
    }

    fn run(&mut self, command: &[Bytes], is_mutated: bool) -> Result<Reply, String> {
        self.partition.wall_clock_ms += 1;
        let differs = |ours: String, theirs: String| {
            let same = ours.bytes().zip(theirs.bytes()).take_while(|(a, b)| a == b).count();
            let [ours, theirs] = [&ours, &theirs].map(|text| &text[same.saturating_sub(60)..]);
            Err(format!("{}\n  ours  {ours:.160}\n  Redis {theirs:.160}", shown(command)))
        };
        let ours = self.partition.run(command);
        if let Reply::Error(why) = &ours
            && (why.starts_with(b"MERGING") || deviations::is_accepted_by_mistake(command, why))
        {
            return Ok(ours);
        }
        let theirs = self.redis.run(&deviations::for_valkey(command));
        // Synod shortens a long name in this error.
        let lacks_member =
            |reply: &Reply| matches!(reply, Reply::Error(why) if why.starts_with(b"ERR member "));
        let both_lack_member = lacks_member(&ours) && lacks_member(&theirs);
        if !both_lack_member && !equivalence::are_equivalent(command, is_mutated, &ours, &theirs) {
            let name = String::from_utf8_lossy(&command[0]);
            let [ours, theirs] = [ours, theirs].map(|reply| equivalence::plain(&name, reply));
            return differs(format!("{ours:?}"), format!("{theirs:?}"));
        }
        let events = (std::mem::take(&mut self.partition.events), self.redis.events());
        if events.0 != events.1 {
            return differs(format!("{:?}", events.0), format!("{:?}", events.1));
        }
        Ok(ours)
    }
}

/// Six have each protocol with each size of collections.
fn seeds() -> std::ops::Range<u64> {
    let count = std::env::var("SYNOD_REDIS_SEEDS").map_or(6, |count| count.parse().unwrap());
    synod_features::seeds(count)
}

fn words(line: &str) -> Vec<Bytes> {
    line.split(' ').map(|word| word.to_owned().into()).collect()
}

fn shown(command: &[Bytes]) -> String {
    let short = |word: &Bytes| format!("'{}'", word[..word.len().min(42)].escape_ascii());
    Vec::from_iter(command.iter().take(16).map(short)).join(" ")
}
