//! `synod sql plan` with the statements that the nodes have seen.

use serde_json::Value;

use crate::sql_resharding::jobs::fill;
use crate::sql_support::{Deployment, Routers, Server};

#[test]
fn the_traffic_of_all_nodes_chooses_the_key_and_the_copies() {
    let Some(mut deployment) = Deployment::start(3, 1, 2) else { return };
    let mut direct = deployment.shard(0);
    direct.execute(
        "CREATE TABLE metrics (name VARCHAR(9), run INT, value DOUBLE, is_nan BOOL, \
         PRIMARY KEY (name, run, value, is_nan))",
    );
    direct.execute("CREATE TABLE units (name VARCHAR(9) PRIMARY KEY, unit INT)");
    direct.execute("CREATE TABLE keyless (name VARCHAR(9))");
    fill(&mut direct, "metrics", "n % 3, n % 20, n / 7e0, 0", 600);
    let [mut second, mut third] = [1, 2].map(|node| deployment.routers.connect(node));
    // Either column finds one shard, but `name` has only three values.
    second.rows("SELECT value FROM metrics WHERE name = '1' AND run = 1");
    assert_eq!(plan(&deployment, &["metrics"])["rule"], "hash(run) % 2");
    for run in 0..20 {
        second.rows(format!("SELECT value FROM metrics WHERE run = {run} AND is_nan = 0"));
        // More statements name this column, but all rows would be on one shard.
        second.rows("SELECT COUNT(*) FROM metrics WHERE is_nan = 1");
    }
    for table in ["units", "keyless"] {
        third.rows(format!(
            "SELECT 1 FROM metrics m JOIN {table} t ON t.name = m.name WHERE run = 1"
        ));
    }
    let found = plan(&deployment, &["metrics"]);
    assert_eq!(found["command"], "synod sql shard metrics --by 'hash(run) % 2' --copy units");
    let counts =
        ["one_shard", "several_shards", "in_steps"].map(|way| found["traffic"][way].as_u64());
    assert_eq!(counts.iter().flatten().sum::<u64>(), 43);
    assert_eq!(counts[1], Some(20));
    let without = plan(&deployment, &["metrics", "--no-traffic"]);
    assert_eq!(without["command"], "synod sql shard metrics --by 'hash(name) % 2'");

    let all = "SELECT * FROM metrics ORDER BY value";
    let expected = direct.rows(all);
    plan(&deployment, &["metrics", "--apply"]);
    deployment.sql(&["shard", "metrics", "--by", "run % 2"]);
    for sign in ['+', '-'] {
        let update = format!("UPDATE metrics SET run = run {sign} 1 WHERE value < 2");
        assert_eq!(second.execute(update).affected_rows, 13);
    }
    assert_eq!(second.rows(all), expected);

    deployment.routers.cluster.nodes[2].kill();
    let output = deployment.routers.command(&["plan", "metrics"]).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("are missing"), "{output:?}");
}

#[test]
fn the_statements_that_it_names_are_those_that_fail_at_ten_times_the_data() {
    let Some(server) = Server::start() else { return };
    let routers = Routers::start(1, &["--sql-max-gather-bytes", "1MiB"]);
    let deployment = Deployment { routers, servers: vec![server] };
    (0..2).for_each(|shard| deployment.add_shard(shard));
    let mut client = deployment.connect();
    client.execute("CREATE TABLE issues (id INT PRIMARY KEY, kind INT, title VARCHAR(300))");
    // Without a primary key, it stays on the primary shard.
    client.execute("CREATE TABLE kinds (id INT, position INT)");
    fill(&mut client, "kinds", "n - 1, n", 5);
    fill(&mut client, "issues", "n, n % 5, REPEAT(MD5(n), 8)", 1000);
    client.rows("ANALYZE TABLE issues, kinds");
    let statements = [
        "SELECT RANK() OVER (ORDER BY title) FROM issues WHERE title <> 'secret'",
        "SELECT RANK() OVER (ORDER BY kind) FROM issues",
        "SELECT RANK() OVER (ORDER BY title) FROM issues WHERE id < 9",
        "SELECT title FROM issues i JOIN kinds k ON k.id = i.kind ORDER BY position, title LIMIT 9",
        "SELECT b.title FROM issues a JOIN issues b ON b.id = a.kind WHERE a.id = 9",
        "INSERT INTO kinds SELECT 9, RANK() OVER (ORDER BY title) FROM issues LIMIT 9",
    ];
    for sql in statements {
        client.rows(sql);
    }
    let found = plan(&deployment, &["issues", "--by", "id % 2", "--apply"]);
    let risks = found["traffic"]["risks"].as_array().unwrap();
    let named = statements.map(|sql| {
        let shape = sql.replace('9', "?").replace("'secret'", "?");
        risks.iter().any(|risk| risk["statement"] == shape)
    });
    assert_eq!(named, [true, false, false, false, false, true], "{found}");
    assert_eq!(statements.map(|sql| client.try_rows(sql).is_err()), [false; 6]);
    for shard in 0..2 {
        let values = format!("2000 + 2 * n + {shard}, n % 5, REPEAT(MD5(n), 8)");
        fill(&mut deployment.shard(shard), "issues", &values, 4500);
    }
    assert_eq!(statements.map(|sql| client.try_rows(sql).is_err()), named);
}

fn plan(deployment: &Deployment, arguments: &[&str]) -> Value {
    serde_json::from_str(&deployment.sql(&[&["plan", "--json"], arguments].concat())).unwrap()
}
