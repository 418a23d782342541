//! Runs each statement on both sides. `SYNOD_SQL_SEEDS` is a number of seeds, or a range such as `7..8`.

use std::collections::BTreeMap;

use synod_mysql_wire::code;

use super::generator::{Case, Generator};
use super::outcome::run;
use crate::sql_support::{Client, Deployment, is_mysql};

const STATEMENTS_PER_SEED: usize = 500;

struct Sides {
    router: Client,
    reference: Client,
    seed: u64,
    differences: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    SameResult,
    SameError,
    Refused,
    Different,
}

#[test]
fn generated_statements_give_the_result_of_one_server_or_are_refused() {
    let Some(deployment) = Deployment::start(1, 1, 3) else { return };
    for (table, rule) in [
        ("users", "id % 3"),
        ("orders", "user_id % 3"),
        ("events", "range(id, 5, 20)"),
        ("tokens", "hash(code)"),
        ("visits", "hash(id) % 2"),
        ("files", "hash(id)"),
    ] {
        deployment.sql(&["shard", table, "--by", rule]);
    }
    deployment.sql(&["copy", "countries"]);
    let reference = Client::open(&deployment.servers[0].create_database("reference")).unwrap();
    let mut sides =
        Sides { router: deployment.connect(), reference, seed: 0, differences: Vec::new() };

    let path =
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/partitions/sql_differential/grammar.txt");
    let grammar = std::fs::read_to_string(path).unwrap();
    let server = if is_mysql() { "mysql" } else { "mariadb" };
    sides.require(Generator::new(&grammar, server, 0).all("schema"));
    let seeds = std::env::var("SYNOD_SQL_SEEDS").unwrap_or("6".into());
    let (first, end) = seeds.split_once("..").unwrap_or(("0", &seeds));
    let mut counts = BTreeMap::<_, u32>::new();
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        let mut generator = Generator::new(&grammar, server, seed);
        sides.seed = seed;
        sides.require(generator.all("load"));
        for _ in 0..STATEMENTS_PER_SEED {
            let kind = generator.choose("kind");
            let verdict = sides.compare(&generator.any(kind), kind.starts_with("hard"));
            *counts.entry(verdict).or_default() += 1;
            if verdict == Verdict::Different && kind.ends_with("write") {
                break;
            }
        }
        for case in generator.all("contents") {
            sides.compare(&case, false);
        }
    }

    let mut generator = Generator::new(&grammar, server, 0);
    sides.require(generator.all("load"));
    for case in generator.all("script") {
        sides.compare(&case, case.sql.contains("/*hard*/"));
    }

    let total: u32 = counts.values().sum();
    let percent =
        |verdict| 100.0 * f64::from(*counts.get(&verdict).unwrap_or(&0)) / f64::from(total);
    eprintln!(
        "{server}: {total} statements, {:.1}% refused: {counts:?}",
        percent(Verdict::Refused)
    );
    assert!(sides.differences.is_empty(), "{}", sides.differences.join("\n"));
    assert!(percent(Verdict::SameResult) > 80.0, "too few statements are valid");
}

impl Sides {
    fn require(&mut self, cases: Vec<Case>) {
        for case in cases {
            self.reference.execute(&case.sql);
            self.router.execute(&case.sql);
        }
    }

    /// A refused write is not run on the reference, so later reads prove that it had no effect.
    fn compare(&mut self, case: &Case, may_refuse: bool) -> Verdict {
        let actual = run(&mut self.router, case);
        if may_refuse && actual.as_ref().is_err_and(|error| error.code == code::NOT_SUPPORTED) {
            return Verdict::Refused;
        }
        let (actual, expected) = match (actual, run(&mut self.reference, case)) {
            (Ok(a), Ok(b)) if a == b => return Verdict::SameResult,
            (Err(a), Err(b)) if a.code == b.code && b.code != code::PARSE => {
                return Verdict::SameError;
            }
            (Ok(a), Ok(b)) => {
                let same = a.iter().zip(&b).take_while(|(a, b)| a == b).count();
                (format!("line {same}: {:?}", &a[same..]), format!("line {same}: {:?}", &b[same..]))
            }
            (a, b) => (format!("{a:?}"), format!("{b:?}")),
        };
        let (seed, literals) = (self.seed, case.parameters.as_ref().map(|_| &case.literals));
        self.differences.push(format!(
            "SYNOD_SQL_SEEDS={seed}..{}: {} -- {literals:?}\n  router: {actual:.300}\n  server: {expected:.300}",
            seed + 1,
            case.sql
        ));
        Verdict::Different
    }
}
