//! [`Workload`]: random commands on a few keys, so that most writes are concurrent with another.

use fastrand::Rng;

use super::oracle::{Command, KEYS, NEVER, Operation, Type, Value};
use super::world::{HOUR_MS, Shared, World, pick};

/// The key that clients never leave without a deadline.
pub const EXPIRING_KEY: usize = 1;
pub const MAX_TTL_MS: u64 = 20 * HOUR_MS;

pub struct Workload {
    rng: Rng,
    /// For each key in use, the type of most commands.
    types: Vec<Type>,
    members: u8,
    clash_percent: u32,
    has_deadlines: bool,
}

impl Workload {
    pub fn new(mut rng: Rng) -> Self {
        Workload {
            types: (0..rng.usize(2..=KEYS.len())).map(|_| pick(&mut rng, &TYPES)).collect(),
            members: rng.u8(1..=5),
            clash_percent: pick(&mut rng, &[0, 10, 60]),
            has_deadlines: rng.u32(..3) > 0,
            rng,
        }
    }

    /// Runs until it is dropped.
    pub async fn run(mut self, shared: Shared) {
        loop {
            shared.pause(pick(&mut self.rng, &[20, 20, 100, 400])).await;
            let mut world = shared.lock();
            let site = world.random_site();
            for _ in 0..self.rng.u32(1..=3) {
                self.step(&mut world, site);
            }
        }
    }

    fn step(&mut self, world: &mut World, index: usize) {
        let key = self.rng.usize(..self.types.len());
        let (site, oracle) = world.site(index);
        site.advance_model(oracle);
        let max_ttl_ms = pick(&mut self.rng, &[100, 1_000, 3_000, MAX_TTL_MS]);
        let deadline_ms = (site.model.now_ms + self.rng.u64(1..=max_ttl_ms)) as i64;
        let mut commands = vec![self.command(key, deadline_ms)];
        if key == EXPIRING_KEY {
            match &mut commands[0] {
                Command::Set { deadline_ms: old, .. } => *old = Some(deadline_ms),
                Command::Persist => commands.clear(),
                Command::Write(..) if !site.model.is_certain(key) => commands.clear(),
                // Turns without a pause between them are committed together.
                Command::Write(..) if !oracle.has_deadline(&site.model, key) => {
                    commands.push(Command::ExpireAt(deadline_ms));
                }
                _ => {}
            }
        }
        let is_predictable = |first: &Command| oracle.can_predict(&site.model, key, *first);
        if !oracle.has_room(key) || !commands.first().is_some_and(is_predictable) {
            commands.clear();
        }
        if commands.is_empty() || self.rng.u32(..3) == 0 {
            commands.push(Command::Read);
        }
        for command in commands {
            world.execute(index, key, command);
        }
    }

    fn command(&mut self, key: usize, deadline_ms: i64) -> Command {
        let rng = &mut self.rng;
        let kind =
            if rng.u32(..100) < self.clash_percent { pick(rng, &TYPES) } else { self.types[key] };
        let member = if kind == Type::String { 0 } else { rng.u8(..self.members) };
        // Different sets of such numbers have different sums, and scores are still exact.
        let number = rng.i64(-(1 << 32)..1 << 32);
        let is_text = kind <= Type::Hash && rng.u32(..3) == 0;
        let value = if is_text { Value::Text(number) } else { Value::Number(number) };
        match (rng.u32(..24), kind) {
            (0 | 1, _) => Command::Read,
            (2, _) => Command::Refused(pick(rng, &REFUSED)),
            (3 | 4, _) => Command::Delete,
            (5 | 6, _) if self.has_deadlines => Command::ExpireAt(deadline_ms),
            (7, _) if self.has_deadlines => Command::Persist,
            (8..12, Type::Hash | Type::Set | Type::SortedSet) => Command::Remove(kind, member),
            (12..17, Type::String) => {
                let choices = [Some(NEVER), None, self.has_deadlines.then_some(deadline_ms)];
                Command::Set { value, deadline_ms: pick(rng, &choices) }
            }
            (12..17, _) | (_, Type::Set) => Command::Write(kind, member, Operation::Assign(value)),
            _ => Command::Write(kind, member, Operation::Increment(number)),
        }
    }
}

const TYPES: [Type; 4] = [Type::String, Type::Hash, Type::Set, Type::SortedSet];
const REFUSED: [&str; 18] = [
    "SET $ 1 NX",
    "SET $ 1 GET",
    "SETNX $ 1",
    "MSETNX $ 1",
    "GETSET $ 1",
    "GETDEL $",
    "HSETNX $ 0 1",
    "ZADD $ NX 1 0",
    "ZADD $ GT 1 0",
    "SPOP $",
    "ZPOPMIN $",
    "LPUSH $ 1",
    "XADD $ * a 1",
    "SETBIT $ 1 1",
    "PFADD $ 1",
    "APPEND $ 1",
    "SETRANGE $ 0 1",
    "RENAME $ other",
];
