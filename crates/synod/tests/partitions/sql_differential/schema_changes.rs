//! Statements between random schema changes, which go through the router or directly to the shards.
//!
//! `SYNOD_SQL_SEEDS` is a number of seeds, or a range such as `7..8`.

use synod_mysql_wire::code;

use super::generator::{Case, Generator};
use super::outcome::run;
use crate::sql_support::{Client, Deployment};

const CHANGES_PER_SEED: usize = 30;
const STATEMENTS_PER_CHANGE: usize = 8;

struct Sides<'a> {
    deployment: &'a Deployment,
    router: Client,
    reference: Client,
    generator: Generator<'a>,
    /// All that the seed has done, for the report.
    history: Vec<String>,
}

#[test]
fn statements_between_random_schema_changes_give_the_result_of_one_server() {
    let Some(deployment) = Deployment::start(1, 1, 3) else { return };
    let grammar =
        std::fs::read_to_string("tests/partitions/sql_differential/schema_changes.txt").unwrap();
    let reference = deployment.servers[0].create_database("reference");
    let seeds = std::env::var("SYNOD_SQL_SEEDS").unwrap_or("2".into());
    let seeds = match seeds.split_once("..") {
        Some((first, end)) => first.parse().unwrap()..end.parse().unwrap(),
        None => synod_features::seeds(seeds.parse().unwrap()),
    };
    for seed in seeds {
        deployment.sql(&["shard", "members", "--by", "team % 3"]);
        let mut sides = Sides {
            deployment: &deployment,
            router: deployment.connect(),
            reference: Client::open(&reference).unwrap(),
            generator: Generator::new(&grammar, "", seed),
            history: vec![format!("SYNOD_SQL_SEEDS={seed}..{}", seed + 1)],
        };
        for case in sides.generator.all("schema") {
            sides.reference.execute(&case.sql);
            sides.router.execute(&case.sql);
        }
        let mut random = fastrand::Rng::with_seed(seed);
        for _ in 0..CHANGES_PER_SEED {
            sides.change(&mut random);
            if random.u8(..3) == 0 {
                sides.change_if_rows_allow();
            }
            if random.u8(..20) == 0 {
                let rule = sides.generator.choose("rule");
                sides.history.push(format!("shard by {rule}"));
                deployment.sql(&["shard", "members", "--by", rule]);
            }
            (0..STATEMENTS_PER_CHANGE).for_each(|_| sides.compare("statement", false));
            sides.compare("contents", false);
        }
    }
}

impl Sides<'_> {
    fn change(&mut self, random: &mut fastrand::Rng) {
        let sql = loop {
            let sql = self.generator.any("change").remove(0).sql;
            if sql.split(" && ").all(|part| self.reference.try_execute(part).is_ok()) {
                break sql;
            }
        };
        let (way, mut shards) = (random.u8(..3), [0, 1, 2]);
        if way == 0 {
            self.history.push(sql.clone());
            for part in sql.split(" && ") {
                let result = self.router.try_execute(part);
                assert!(result.is_ok(), "{}\n{result:?}", self.history.join("\n"));
            }
            return;
        }
        random.shuffle(&mut shards);
        for shard in shards {
            if way == 1 {
                self.compare("move", shard != shards[0]);
            }
            self.history.push(format!("on shard{shard}: {sql}"));
            let mut direct = self.deployment.shard(shard);
            sql.split(" && ").for_each(|part| drop(direct.execute(part)));
        }
        // A plain write learns of a unique key within 0.1 s, and a gathered query at once.
        if sql.contains("UNIQUE") || sql.contains("INDEX code") {
            self.compare("join", false);
        }
    }

    /// If several rows fail the statement, the error depends on which one is read first.
    fn change_if_rows_allow(&mut self) {
        let sql = self.generator.any("restriction").remove(0).sql;
        for part in sql.split(" && ") {
            self.history.push(part.to_owned());
            let (actual, expected) =
                (self.router.try_execute(part), self.reference.try_execute(part));
            let report = format!(
                "{}\n  router: {actual:?}\n  server: {expected:?}",
                self.history.join("\n")
            );
            assert_eq!(actual.is_ok(), expected.is_ok(), "{report}");
            let columns = self.reference.rows("SHOW COLUMNS FROM members");
            for shard in 0..3 {
                let found = self.deployment.shard(shard).rows("SHOW COLUMNS FROM members");
                assert_eq!(found, columns, "{report}");
            }
            self.compare("contents", false);
            if expected.is_err() {
                break;
            }
        }
    }

    /// A refused write is not run on the reference, so later reads prove that it had no effect.
    fn compare(&mut self, rule: &str, shards_differ: bool) {
        let case: Case = self.generator.any(rule).remove(0);
        self.history.push(format!("{} -- {:?}", case.sql, case.literals));
        let actual = run(&mut self.router, &case);
        if shards_differ
            && actual.as_ref().is_err_and(|error| error.message.contains("differs between"))
        {
            return;
        }
        let expected = run(&mut self.reference, &case);
        let is_same = match (&actual, &expected) {
            (Err(a), Err(b)) => a.code == b.code && b.code != code::PARSE,
            (a, b) => a == b,
        };
        assert!(
            is_same,
            "{}\n  router: {actual:?}\n  server: {expected:?}",
            self.history.join("\n")
        );
    }
}
