//! Counts and pages of tables that are too large to copy, by the rules of `lists.txt`. None may be refused.

use synod_mysql_wire::code;

use super::generator::{Case, Generator, server_name};
use super::outcome::run;
use crate::sql_support::{Client, Deployment, Routers, Server};

#[test]
fn a_table_above_the_size_limit_is_counted_and_sorted_through_joins_with_small_ones() {
    let Some(server) = Server::start() else { return };
    let routers = Routers::start(1, &["--sql-max-gather-bytes", "64KiB"]);
    let deployment = Deployment { routers, servers: vec![server] };
    (0..3).for_each(|shard| deployment.add_shard(shard));
    let path = |name| format!("tests/partitions/sql_differential/{name}.txt");
    let grammar =
        ["grammar", "lists"].map(|it| std::fs::read_to_string(path(it)).unwrap()).concat();
    let server = &server_name(&mut deployment.servers[0].connect("mysql"));
    for command in Generator::new(&grammar, server, 0).all("layout") {
        deployment.sql(&Vec::from_iter(command.sql.split(' ')));
    }
    let reference = Client::open(&deployment.servers[0].create_database("reference")).unwrap();
    let mut sides = [deployment.connect(), reference];
    require(&mut sides, Generator::new(&grammar, server, 0).all("schema"));
    let seeds =
        std::env::var("SYNOD_SQL_SEEDS").unwrap_or(synod_features::by_tier("1", "3").into());
    let seeds = match seeds.split_once("..") {
        Some((first, end)) => first.parse().unwrap()..end.parse().unwrap(),
        None => synod_features::seeds(seeds.parse().unwrap()),
    };
    let mut differences = Vec::new();
    for seed in seeds {
        let mut generator = Generator::new(&grammar, server, seed);
        require(&mut sides, generator.all("load"));
        let copies_all = sides[0].error("SELECT BIT_XOR(id) FROM issues");
        assert_eq!(copies_all.code, code::NOT_SUPPORTED);
        check_shown_average(&mut sides);
        let mut sequences = vec![(generator.all("known"), false)];
        for _ in 0..STATEMENTS_PER_SEED {
            let kind = generator.choose("list_kind");
            let mut cases = generator.any(kind);
            // MySQL cannot prepare the start of a transaction.
            if ["BEGIN", "START"].iter().any(|word| cases[0].sql.starts_with(word)) {
                cases[0].parameters = None;
            }
            sequences.push((cases, kind != "list"));
        }
        for (cases, may_fail) in sequences {
            let found = cases.iter().filter_map(|case| difference(&mut sides, case, may_fail));
            differences
                .extend(found.map(|it| format!("SYNOD_SQL_SEEDS={seed}..{}: {it}", seed + 1)));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Where a quotient cannot stand for the `AVG`, the query is refused, and the remedy in the message works.
fn check_shown_average([router, server]: &mut [Client; 2]) {
    let query = |average: &str| {
        format!(
            "SELECT (SELECT {average} FROM issues WHERE project_id = p.id) * 100 FROM projects p ORDER BY id"
        )
    };
    let (average, quotient) = (query("AVG(status_id)"), query("SUM(status_id) / COUNT(status_id)"));
    if server.text("SELECT 2 / 3 * 100") == "66.6700" {
        let message = router.error(average).message;
        assert!(message.contains("write SUM(x) / COUNT(x) for AVG(x)"), "{message}");
    } else {
        assert_eq!(router.rows(&average), server.rows(&average));
    }
    assert_eq!(router.rows(&quotient), server.rows(&quotient));
}

fn require(sides: &mut [Client; 2], cases: Vec<Case>) {
    for case in cases {
        sides.iter_mut().for_each(|side| drop(side.execute(&case.sql)));
    }
}

fn difference(sides: &mut [Client; 2], case: &Case, may_fail: bool) -> Option<String> {
    let [actual, expected] = match sides.each_mut().map(|side| run(side, case)) {
        [Ok(a), Ok(b)] if a == b => return None,
        [Err(a), Err(b)] if may_fail && a.code == b.code => return None,
        [Ok(a), Ok(b)] => {
            let same = a.iter().zip(&b).take_while(|(a, b)| a == b).count();
            [a, b].map(|lines| format!("line {same}: {:?}", &lines[same..]))
        }
        results => results.map(|result| format!("{result:?}")),
    };
    let Case { sql, literals, .. } = case;
    Some(format!("{sql} -- {literals:?}\n  router: {actual:.300}\n  server: {expected:.300}"))
}

const STATEMENTS_PER_SEED: usize = 400;
