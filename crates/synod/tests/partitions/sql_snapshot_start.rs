//! Which statement takes a transaction's snapshot, compared with one server.

use synod_testkit::{TIMEOUT, wait_for};

use crate::sql_support::{Client, Deployment, is_mysql};

/// `accounts` and `orders` are sharded by their IDs, so a join of them must be gathered.
const SCHEMA: &str = "CREATE TABLE accounts (id INT PRIMARY KEY, code INT UNIQUE, n INT)
    CREATE TABLE orders (id INT PRIMARY KEY, account INT, n INT, KEY (account))
    CREATE TABLE totals (id INT PRIMARY KEY, n INT)
    CREATE TABLE probes (id INT PRIMARY KEY, n INT)
    CREATE VIEW all_accounts AS SELECT * FROM accounts
    INSERT INTO accounts VALUES (0, 10, 0), (1, 11, 0), (2, 12, 0), (3, 13, 0)
    INSERT INTO orders VALUES (0, 1, 0), (1, 1, 0), (2, 2, 0), (3, 3, 0)
    INSERT INTO totals VALUES (1, 0), (2, 0)
    INSERT INTO probes VALUES (0, 0), (1, 0)";

/// Returns two connections to Synod, and two to a plain database with the same tables.
fn deploy() -> Option<(Deployment, [[Client; 2]; 2])> {
    let deployment = Deployment::start(1, 2, 2)?;
    for table in ["accounts", "orders", "probes"] {
        deployment.sql(&["shard", table, "--by", "id % 2"]);
    }
    let server = &deployment.servers[0];
    server.create_database("plain");
    let mut pairs =
        [[(); 2].map(|()| deployment.connect()), ["plain"; 2].map(|it| server.connect(it))];
    for [client, _] in &mut pairs {
        SCHEMA.lines().for_each(|sql| _ = client.execute(sql));
    }
    Some((deployment, pairs))
}

/// Every kind of read, over every kind of plan.
fn statements() -> Vec<String> {
    let sources = [
        "accounts a WHERE a.id = 1",
        "accounts a WHERE a.n >= 0",
        "totals a WHERE a.n >= 0",
        "accounts a JOIN orders o ON o.account = a.id WHERE a.n >= 0",
        "accounts a JOIN totals t ON t.id = a.id WHERE a.n >= 0",
        "totals a JOIN orders o ON o.account = a.id WHERE a.id = 1",
    ];
    let forms = [
        "SELECT a.id FROM $",
        "SELECT a.id FROM $ FOR UPDATE",
        "SELECT a.id FROM $ LOCK IN SHARE MODE",
        "SELECT a.id FROM $ ORDER BY a.id LIMIT 1 FOR UPDATE",
        "SELECT a.id FROM $ LIMIT 2 FOR UPDATE",
        "SELECT COUNT(*) FROM $ FOR UPDATE",
        "SELECT a.id, (SELECT SUM(n) FROM orders) FROM $ FOR UPDATE",
        "SET @n = (SELECT SUM(a.n) FROM $)",
        "SET @n = (SELECT a.id FROM $ ORDER BY a.id LIMIT 1)",
        "SET @n = EXISTS (SELECT 1 FROM $)",
    ];
    let without_rows = [
        "SELECT * FROM $ LIMIT 0",
        "SELECT * FROM $ WHERE id = 1 LIMIT 0, 0",
        "SELECT n, COUNT(*) FROM $ GROUP BY n LIMIT 0",
        "SELECT * FROM $ WHERE 1 = 0",
        "SELECT COUNT(*), MAX(id) FROM $ WHERE n > 0 AND (1 != 1)",
        "SELECT * FROM $ WHERE FALSE ORDER BY n LIMIT 1",
        "SELECT COUNT(*) FROM $ WHERE 1 = 0 OR n = 0",
        "SELECT COUNT(*) FROM $ WHERE 1 = 1 AND 0.5",
        "SELECT SQL_CALC_FOUND_ROWS * FROM $ LIMIT 0",
    ];
    let combine = |forms: &[&str], sources: &[&str]| {
        Vec::from_iter(forms.iter().flat_map(|form| sources.iter().map(|it| form.replace('$', it))))
    };
    let others = [
        "SET @n = (SELECT SUM(n) FROM all_accounts)",
        "SELECT (SELECT SUM(n) FROM totals) FOR UPDATE",
        "SELECT a.id FROM accounts a JOIN orders o ON o.account = a.id LIMIT 1 INTO @n FOR UPDATE",
    ];
    let mut all = combine(&forms, &sources);
    all.extend(combine(&without_rows, &["accounts", "totals"]));
    all.extend(others.map(String::from));
    if is_mysql() {
        all.extend(combine(&["SELECT * FROM $ FOR UPDATE OF a"], &sources));
        let assignment = "SET @n = (SELECT COUNT(*) FROM information_schema.tables, $)";
        all.extend(combine(&[assignment], &[sources[0], sources[2]]));
        let write = "REPLACE INTO totals SELECT 1, COUNT(*) * 0 FROM information_schema.tables";
        all.push(write.into());
    }
    all
}

#[test]
fn a_statement_takes_the_snapshot_only_if_it_does_so_on_one_server() {
    let Some((_deployment, mut pairs)) = deploy() else { return };
    let mut differences = Vec::new();
    for start in ["BEGIN", "SET autocommit = 0"] {
        for sql in statements() {
            // The probes show on which shards the transaction sees a commit that follows the statement.
            let [routed, plain] = pairs.each_mut().map(|[reader, writer]| {
                reader.execute(start);
                let row_count = reader.rows(&sql).len();
                writer.execute("UPDATE probes SET n = n + 1");
                let probes = reader.rows("SELECT n FROM probes ORDER BY id");
                reader.execute("COMMIT");
                reader.execute("SET autocommit = 1");
                (row_count, probes)
            });
            if routed != plain {
                differences.push(format!("{start}; {sql}: {routed:?}, on one server {plain:?}"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn an_explain_that_reads_a_row_takes_the_snapshot_of_all_shards() {
    let Some((_deployment, mut pairs)) = deploy() else { return };
    for [reader, writer] in &mut pairs {
        for verb in ["EXPLAIN", if is_mysql() { "EXPLAIN ANALYZE" } else { "ANALYZE" }] {
            writer.execute("UPDATE probes SET n = 0");
            reader.execute("BEGIN");
            reader.rows(format!("{verb} SELECT * FROM totals WHERE id = 1"));
            writer.execute("UPDATE probes SET n = 1");
            assert_eq!(reader.rows("SELECT n FROM probes"), [["0"], ["0"]], "{verb}");
            reader.execute("COMMIT");
        }
    }
}

#[test]
fn the_subquery_of_a_locking_query_sees_the_commit_that_the_query_has_waited_for() {
    let Some((deployment, mut pairs)) = deploy() else { return };
    let sum = "(SELECT SUM(o.n) FROM orders o WHERE o.account = a.id)";
    let of = if is_mysql() { "FOR UPDATE OF a" } else { "FOR UPDATE" };
    let change = [
        "BEGIN",
        "UPDATE accounts SET n = n + 2 WHERE id = 1",
        "UPDATE totals SET n = n + 2 WHERE id = 1",
        "UPDATE orders SET n = n + 1 WHERE account = 1",
    ];
    for sql in [
        format!("SELECT a.n - {sum} FROM accounts a WHERE a.id = 1 FOR UPDATE"),
        format!("SELECT a.n - {sum} FROM accounts a WHERE 11 = code LIMIT 21 FOR UPDATE"),
        format!("SELECT a.n - {sum} FROM totals a WHERE id IN (1) AND n >= 0 LOCK IN SHARE MODE"),
        format!("SELECT a.n - {sum} FROM totals a WHERE id = @id FOR UPDATE"),
        format!("(SELECT a.n - {sum} FROM accounts a WHERE (id, code) = (1, 11) FOR UPDATE)"),
        format!(
            "SELECT a.n - {sum} FROM accounts a JOIN probes p ON p.id = 0 AND a.id <=> 1 FOR UPDATE"
        ),
        format!(
            "SELECT a.n - t.n FROM accounts a LEFT JOIN totals t ON t.id = a.id \
                 WHERE a.id IN (1, 5) ORDER BY a.id {of}"
        ),
        // These three run on one shard.
        format!(
            "SELECT a.n - b.n FROM totals a LEFT JOIN totals b USING (id) WHERE a.id IN (1, 5) {of}"
        ),
        "SELECT n - (SELECT n FROM totals WHERE id = a.id) FROM totals a WHERE id = 1 FOR UPDATE"
            .into(),
        format!(
            "SELECT a.n - b.n FROM totals a JOIN totals b ON b.id + 0 = a.id WHERE a.id = 1 {of}"
        ),
        format!("SELECT 1 - COUNT(*) FROM totals a WHERE id = 1 AND n = {sum} FOR UPDATE"),
    ] {
        for start in ["DO 0", "BEGIN", "SET autocommit = 0"] {
            for (place, [reader, writer]) in ["Synod", "one server"].into_iter().zip(&mut pairs) {
                change.iter().for_each(|sql| _ = writer.execute(sql));
                reader.execute("SET @id = 1");
                reader.execute(start);
                let difference =
                    deployment.after_wait(|| reader.number(&sql), || _ = writer.execute("COMMIT"));
                assert_eq!(difference, 0, "{place}: {start}; {sql}");
                let read = "SELECT SUM(n) FROM orders";
                assert_eq!(reader.number(read), writer.number(read), "{place}: {start}; {sql}");
                reader.execute("COMMIT");
                reader.execute("SET autocommit = 1");
            }
        }
    }
}

#[test]
fn a_locking_query_on_one_shard_does_not_wait_for_a_schema_change_that_waits_for_it() {
    let Some((deployment, [[mut reader, mut other], _])) = deploy() else { return };
    reader.execute("BEGIN");
    reader.execute("UPDATE totals SET n = 5");
    let mut server = deployment.shard(0);
    std::thread::scope(|scope| {
        scope.spawn(|| other.execute("ALTER TABLE totals ADD note INT"));
        wait_for("the schema change", TIMEOUT, || {
            let sql = "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE LIKE 'Waiting for table%'";
            server.rows(sql).pop()
        });
        let sql = "SELECT n FROM totals a WHERE id = 1 AND EXISTS (SELECT 1 FROM totals WHERE id > a.id) \
                   FOR UPDATE";
        let rows = reader.try_rows(sql);
        reader.execute("COMMIT");
        assert_eq!(rows.unwrap(), [["5"]]);
    });
}
