//! Tables that follow their parents stay on the parents' shards while both move and change.

use std::thread::{scope, spawn};

use serde_json::Value;
use synod_mysql_wire::code;
use synod_testkit::{TIMEOUT, synod, wait_for};

use super::script::Pair;
use crate::sql_resharding::jobs::{assert_cleaned_up, fill, hold, wait_for_job};
use crate::sql_support::{Deployment, is_mysql};

const SCHEMA: &str = "
CREATE TABLE users (id INT PRIMARY KEY)
CREATE TABLE orders (id INT PRIMARY KEY, user INT,
  FOREIGN KEY (user) REFERENCES users (id) ON DELETE SET NULL ON UPDATE CASCADE)
CREATE TABLE items (code VARCHAR(9) PRIMARY KEY, order_id INT,
  FOREIGN KEY (order_id) REFERENCES orders (id) ON DELETE CASCADE)
CREATE TABLE parts (id INT PRIMARY KEY, item VARCHAR(9), FOREIGN KEY (item) REFERENCES items (code) ON DELETE CASCADE)";

#[test]
fn rows_stay_with_their_parents_through_a_split_a_resharding_and_the_way_back() {
    let Some(deployment) = Deployment::start(1, 1, 3) else { return };
    let (mut pair, mut numbers) = (Pair::new(&deployment), 1..);
    pair.run(&deployment, SCHEMA);
    for client in [&mut pair.split, &mut pair.plain] {
        fill(client, "users", "n", 400);
        fill(client, "orders", "n, n", 400);
        fill(client, "items", "CONCAT('é', n), NULLIF(n % 400, 0)", 1200);
        fill(client, "parts", "n, CONCAT('E', n)", 1200);
    }
    let plan: Value = serde_json::from_str(&deployment.sql(&["plan", "users", "--json"])).unwrap();
    let rest = "--with orders.user --with items.order_id --with parts.item";
    assert_eq!(plan["command"], format!("synod sql shard users --by 'hash(id) % 3' {rest}"));

    // These changes come after the verification, so only the binlog can tell of them.
    for command in [format!("id%2 {rest}"), "id%3 --with orders.user".into()] {
        let held = hold(&deployment, 0, "users");
        pair.run(&deployment, &format!("$ shard users --by {command} --no-wait"));
        wait_for_job(&deployment, "error", "tried again");
        numbers.by_ref().take(5).for_each(|number| change(&mut pair, &deployment, number));
        drop(held);
        wait_for_job(&deployment, "state", "done");
        check(&mut pair, &deployment);
    }
    pair.run(&deployment, "? items: order_id follows orders, parts: item follows items");
    let join = "SELECT 1 FROM parts p JOIN items i ON i.code = p.item \
        JOIN orders o ON o.id = i.order_id WHERE user = 7";
    assert!(deployment.sql(&["explain", join]).starts_with("Runs on one shard"));
    pair.run(&deployment, WITHOUT_CHECKS);

    for command in [
        "unshard users orders",
        "plan users --no-traffic --apply",
        "shard users --by id%2 --with orders.user",
    ] {
        scope(|threads| {
            let job = threads.spawn(|| deployment.sql(&Vec::from_iter(command.split(' '))));
            let numbers = numbers.by_ref().take(50).take_while(|_| !job.is_finished());
            numbers.for_each(|number| change(&mut pair, &deployment, number));
        });
        check(&mut pair, &deployment);
    }
    assert_cleaned_up(&deployment);
}

/// Moves rows to other parents, directly or by a cascade.
fn change(pair: &mut Pair, deployment: &Deployment, number: usize) {
    let script = [
        "UPDATE orders SET user = 399 - id % 3 WHERE id = @",
        "UPDATE items SET order_id = 399 - @ % 3 WHERE order_id = @",
        "UPDATE users SET id = 1001 + 3 * @ WHERE id = @",
        "DELETE FROM users WHERE id = @",
        "INSERT INTO orders VALUES (1000 + @, @)\nINSERT INTO items VALUES ('n@', 1000 + @)\n\
         DELETE FROM orders WHERE id = @",
    ];
    pair.run(deployment, &script[number % script.len()].replace('@', &number.to_string()));
}

fn check(pair: &mut Pair, deployment: &Deployment) {
    pair.compare_tables();
    for shard in 0..3 {
        for orphans in [
            "items WHERE order_id NOT IN (SELECT id FROM orders) AND order_id IS NOT NULL",
            "parts WHERE item NOT IN (SELECT code FROM items)",
        ] {
            let mut client = deployment.shard(shard);
            if !client.rows("SHOW TABLES").is_empty() {
                assert_eq!(client.text(format!("SELECT * FROM {orphans}")), "", "shard {shard}");
            }
        }
    }
}

const WITHOUT_CHECKS: &str = "
SET foreign_key_checks = 0
INSERT INTO items VALUES ('early', 999) => insert the parents first
UPDATE orders SET user = 398 WHERE id = 390
INSERT INTO items VALUES ('late', 390)
SET foreign_key_checks = 1
SELECT code FROM items JOIN orders ON id = order_id WHERE user = 398";

#[test]
fn no_setting_lock_or_migration_separates_a_row_from_its_parent() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let mut pair = Pair::new(&deployment);
    pair.run(&deployment, SCHEMA);
    pair.run(&deployment, SEPARATIONS);
    pair.compare_tables();
}

const SEPARATIONS: &str = "
CREATE TABLE notes (id INT PRIMARY KEY, item VARCHAR(9),
  FOREIGN KEY (item) REFERENCES items (code) ON UPDATE CASCADE ON DELETE CASCADE)
INSERT INTO users VALUES (1), (2)
INSERT INTO orders VALUES (10, 1), (11, 2)
INSERT INTO items VALUES ('a', 10), ('b', 10)
INSERT INTO notes VALUES (1, 'B')
SET foreign_key_checks = 0
INSERT INTO items VALUES ('lost', 77)
SET foreign_key_checks = 1
$ shard users --by id%2 --with orders.user --with items.order_id --with parts.item
  --with notes.item => has no row for `order_id` = 77
DELETE FROM items WHERE order_id = 77
CREATE TABLE tags AS SELECT 1 AS id, 77 AS order_id
ALTER TABLE tags ADD PRIMARY KEY (id)
$ shard users --by id%2 --with orders.user --with items.order_id --with parts.item --with notes.item
UPDATE items SET code = 'B', order_id = 11 WHERE code = 'b'
SELECT id, order_id FROM notes JOIN items ON item = code

SET foreign_key_checks = 0
ALTER TABLE tags ADD FOREIGN KEY (order_id) REFERENCES orders (id) => needs a parent to follow
REPLACE INTO orders VALUES (10, 2) => could lose the parents
INSERT INTO orders VALUES (10, 1) ON DUPLICATE KEY UPDATE id = 12 => could lose the parents
UPDATE orders SET id = id + 2 => could lose the parents
DELETE FROM orders WHERE id = 10 => could lose the parents
TRUNCATE orders => could lose the parents
DROP TABLE orders => could lose the parents
CREATE TABLE IF NOT EXISTS orders (id INT PRIMARY KEY, user INT)
DELETE FROM notes WHERE item IN (SELECT code FROM items)
DELETE FROM items WHERE code = 'B'
LOCK TABLES items WRITE
INSERT INTO items VALUES ('c', 10), ('d', 11)
UNLOCK TABLES
SET foreign_key_checks = 1
LOCK TABLES orders WRITE
UPDATE orders SET user = 2 WHERE id = 10
UNLOCK TABLES
SELECT code, user FROM items JOIN orders ON id = order_id

ALTER TABLE orders DROP PRIMARY KEY, ADD INDEX (id) => keep a unique key
DROP TABLE parts, notes
CREATE TABLE rebuilt LIKE items
INSERT INTO rebuilt SELECT * FROM items
DROP TABLE items
RENAME TABLE rebuilt TO items
? items: hash(order_id) % 2
DELETE FROM orders WHERE id = 10
INSERT INTO orders VALUES (10, 1)
SELECT code, user FROM items JOIN orders ON id = order_id";

#[test]
fn a_table_can_follow_a_row_through_the_key_of_another_follower() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let mut pair = Pair::new(&deployment);
    pair.run(&deployment, SCHEMA);
    pair.run(&deployment, INDIRECT_KEYS);
    pair.split.execute("SET foreign_key_checks = 0");
    assert_eq!(pair.split.error("INSERT INTO shipments VALUES (3, 10, 9, NULL)").code, 1452);
    pair.compare_tables();
}

const INDIRECT_KEYS: &str = "
CREATE TABLE positions (order_id INT, n INT, PRIMARY KEY (order_id, n),
  FOREIGN KEY (order_id) REFERENCES orders (id) ON DELETE CASCADE)
$ shard users --by id%2 --with orders.user --with items.order_id --with parts.item
  --with positions.order_id
CREATE TABLE loose (id INT PRIMARY KEY, order_id INT, n INT,
  FOREIGN KEY (order_id, n) REFERENCES positions (order_id, n)) => give up the split
CREATE TABLE shipments (id INT PRIMARY KEY, order_id INT, n INT NOT NULL, carrier INT,
  FOREIGN KEY (order_id, n) REFERENCES positions (order_id, n) ON DELETE CASCADE)
INSERT INTO users VALUES (1), (2)
INSERT INTO orders VALUES (10, 1), (11, 2), (12, 1)
INSERT INTO positions VALUES (10, 1), (11, 1)
INSERT INTO shipments VALUES (1, 10, 1, NULL), (2, 11, 1, NULL)
INSERT INTO positions VALUES (99, 1) => 1452
DELETE FROM orders WHERE id > 10
CREATE TABLE carriers (id INT PRIMARY KEY)
ALTER TABLE shipments ADD FOREIGN KEY (carrier) REFERENCES carriers (id)
ALTER TABLE shipments MODIFY n INT NULL => give up the split
? users: id % 2, shipments: order_id follows orders, carriers: copied
UPDATE orders SET user = 2
SELECT shipments.id, user FROM shipments JOIN orders ON orders.id = order_id
SET foreign_key_checks = 0
TRUNCATE positions => could lose the parents
UPDATE positions SET n = 2 => could lose the parents
INSERT IGNORE INTO shipments VALUES (3, 10, 9, NULL) => only the foreign key
LOCK TABLES shipments WRITE
INSERT INTO shipments VALUES (3, 10, 1, NULL)
UNLOCK TABLES
SELECT @@foreign_key_checks
UPDATE shipments SET n = 9 => only the foreign key
UPDATE shipments SET carrier = NULL
UPDATE orders SET user = 1
DELETE FROM shipments
TRUNCATE positions
SET foreign_key_checks = 1";

/// Order 10 is on the second shard, and order 11 on the first.
fn split_family(deployment: &Deployment) -> Pair {
    let mut pair = Pair::new(deployment);
    pair.run(deployment, SCHEMA);
    pair.run(deployment, FAMILY);
    pair
}

const FAMILY: &str = "
$ shard users --by id%2 --with orders.user --with items.order_id --with parts.item
INSERT INTO users VALUES (1), (2), (3)
INSERT INTO orders VALUES (10, 1), (11, 2), (12, 3)
INSERT INTO items VALUES ('a', 10), ('b', 11), ('c', 12)
INSERT INTO parts VALUES (1, 'a'), (2, 'b'), (3, 'c')";

#[test]
fn a_rewrite_leaves_parents_without_a_key_beside_their_followers() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let mut pair = split_family(&deployment);
    for client in [&mut pair.split, &mut pair.plain] {
        fill(client, "orders", "n + 100, 1", 51_000);
    }
    pair.run(&deployment, REWRITES);
}

/// The first rewrite is an online `ALTER`. In the second, a new follower rewrites its ancestors.
const REWRITES: &str = "
DELETE FROM users WHERE id = 3
ALTER TABLE orders ADD twice INT AS (id * 2) STORED
SELECT code, user FROM items JOIN orders ON id = order_id
SELECT id FROM orders WHERE user IS NULL
DELETE FROM orders WHERE id > 100
CREATE TABLE notes (id INT PRIMARY KEY, item VARCHAR(9))
INSERT INTO notes VALUES (1, 'c')
ALTER TABLE notes ADD FOREIGN KEY (item) REFERENCES items (code)
SELECT p.id, user FROM parts p JOIN items ON code = item JOIN orders o ON o.id = order_id
SELECT id, order_id FROM notes JOIN items ON code = item
SELECT id FROM orders WHERE user IS NULL";

#[test]
fn a_transaction_never_reads_its_writes_beside_rows_that_have_moved() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let (mut client, mut mover) = (split_family(&deployment).split, deployment.connect());
    let read = "SELECT p.id FROM parts p JOIN items ON code = item WHERE order_id = 10";
    for begin in ["BEGIN", "START TRANSACTION WITH CONSISTENT SNAPSHOT"] {
        for write in [
            "UPDATE parts SET id = 7 WHERE id = 1",
            "DELETE FROM items WHERE code = 'a'",
            "INSERT INTO parts VALUES (7, 'a')",
            "DELETE FROM users WHERE id < 3",
        ] {
            for moves in [false, true] {
                client.execute(begin);
                assert_eq!(client.text(read), "1");
                if moves {
                    mover.execute("UPDATE orders SET user = 3 - user WHERE id = 10");
                }
                assert_eq!(client.text(read), "1");
                client.execute(write);
                let error = client.try_rows(read).err().map(|error| error.code);
                assert_eq!(error, moves.then_some(code::DEADLOCK), "{begin}; {write}");
                client.execute("ROLLBACK");
            }
        }
    }
}

#[test]
fn a_transaction_that_moves_a_parent_never_reads_later_changes_of_its_followers() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let (mut client, mut other) = (split_family(&deployment).split, deployment.connect());
    let read = "SELECT SUM(id) FROM parts";
    for begin in ["BEGIN", "START TRANSACTION WITH CONSISTENT SNAPSHOT"] {
        for (change, is_moved) in [
            ("UPDATE parts SET id = id + 10 WHERE item = 'b'", false),
            ("UPDATE parts SET id = id + 10 WHERE item = 'a'", true),
            ("DELETE FROM parts WHERE item = 'a'", true),
            ("INSERT INTO parts VALUES (1, 'a')", true),
        ] {
            client.execute(begin);
            let before = client.rows(read);
            other.execute(change);
            client.execute("UPDATE orders SET user = 2 WHERE id = 10");
            let expected = if is_moved { Err(code::DEADLOCK) } else { Ok(before) };
            let found = client.try_rows(read).map_err(|error| error.code);
            assert_eq!(found, expected, "{begin}; {change}");
            client.execute("ROLLBACK");
        }
    }
}

#[test]
fn followers_are_not_rewritten_for_a_parent_that_stays_on_its_shard() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let (mut client, mut other) = (split_family(&deployment).split, deployment.connect());
    for sql in [
        "CREATE TABLE notes (order_id INT, n INT, FOREIGN KEY (order_id) REFERENCES orders (id))",
        "INSERT INTO notes VALUES (10, 1)",
        "BEGIN",
        "SELECT n FROM notes",
    ] {
        client.execute(sql);
    }
    other.execute("UPDATE orders SET user = user + 2 WHERE id = 10");
    client.execute("UPDATE notes SET n = 2");
    assert_eq!(client.text("SELECT n FROM notes"), "2");
}

#[test]
fn doctor_names_the_tables_that_a_killed_migration_has_left_unsplit() {
    let Some(mut deployment) = Deployment::start(1, 1, 2) else { return };
    let mut client = split_family(&deployment).split;
    client.execute("ALTER TABLE orders DROP FOREIGN KEY orders_ibfk_1");
    let (held, alter) = (hold(&deployment, 0, "orders"), "ALTER TABLE orders MODIFY user CHAR(36)");
    let altering = spawn(move || client.try_execute(alter));
    wait_for("the first move", 3 * TIMEOUT, || {
        deployment.routers.poll_status()?["jobs"].to_string().contains("tried again").then_some(())
    });
    let node = &mut deployment.routers.cluster.nodes[0];
    node.kill();
    assert!(altering.join().unwrap().is_err());
    drop(held);
    node.start();
    node.wait_ready();
    wait_for_job(&deployment, "state", "done");

    let doctor = || {
        let mut doctor = synod(&["doctor", "--timeout", "60s"]);
        let output = doctor.args(["--endpoints", &deployment.routers.cluster.endpoints()]).output();
        let text = String::from_utf8(output.unwrap().stdout).unwrap();
        Vec::from_iter(text.split_whitespace()).join(" ")
    };
    let report = doctor();
    assert!(report.contains("A migration has left orders unsplit"), "{report}");
    let (_, rest) = report.split_once("`synod sql shard orders --by 'user % 2' ").expect(&report);
    let mut command = vec!["shard", "orders", "--by", "user % 2"];
    command.extend(rest.split_once('`').unwrap().0.split(' '));
    deployment.sql(&command);
    assert!(!doctor().contains("A migration"));
    deployment.connect().execute(alter);
    assert!(deployment.sql(&["status"]).contains("item follows items"));
    assert!(!doctor().contains("A migration"));
}

#[test]
fn followers_return_with_a_parent_that_a_migration_has_moved_away() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let mut pair = split_family(&deployment);
    pair.run(&deployment, NEW_KEY_TYPE);
    pair.compare_tables();
}

const NEW_KEY_TYPE: &str = "
INSERT INTO users VALUES (100)
INSERT INTO orders VALUES (20, 100)
ALTER TABLE orders DROP FOREIGN KEY orders_ibfk_1
ALTER TABLE orders MODIFY user VARCHAR(2) => 1406
? orders: user % 2, items: order_id follows orders, parts: item follows items
ALTER TABLE orders CHANGE user buyer VARCHAR(36) => give up the split
ALTER TABLE orders MODIFY user VARCHAR(36)
? orders: hash(user) % 2, items: order_id follows orders, parts: item follows items
SELECT p.id, user FROM parts p JOIN items ON code = item JOIN orders o ON o.id = order_id";

#[test]
fn rows_move_under_the_table_locks_that_one_server_needs() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let mut pair = split_family(&deployment);
    pair.run(&deployment, LOCKED_MOVES);
    pair.compare_tables();
}

const LOCKED_MOVES: &str = "
CREATE TABLE cards (id INT PRIMARY KEY, user INT, FOREIGN KEY (user) REFERENCES users (id))
INSERT INTO cards VALUES (1, 1)
LOCK TABLES orders o WRITE
UPDATE orders o SET user = 2 WHERE id = 10
LOCK TABLES orders AS orders WRITE, items READ
UPDATE orders SET user = 1 WHERE id = 11
LOCK TABLES users WRITE, cards READ
UPDATE users SET id = 8 WHERE id = 3
UPDATE users SET id = 6 WHERE id = 1 => 1451
DELETE FROM cards => 1099
LOCK TABLES cards c WRITE
UPDATE cards c SET user = 2
LOCK TABLES items WRITE
INSERT INTO items VALUES ('a', 10) => 1062
INSERT INTO items VALUES ('z', 99) => 1452
UNLOCK TABLES
SELECT code, user FROM items JOIN orders ON id = order_id";

#[test]
fn a_parent_is_found_by_the_value_that_its_child_stores() {
    let Some(deployment) = Deployment::start(1, 1, 2) else { return };
    let mut pair = split_family(&deployment);
    for (kind, value) in [
        ("BINARY(4)", "'a'"),
        ("BINARY(4)", "x'61'"),
        ("CHAR(4) COLLATE utf8mb4_nopad_bin", "'a '"),
        ("VARCHAR(2) COLLATE utf8mb4_nopad_bin", "'a   '"),
    ] {
        let script = STORED_KEYS.replace("TYPE", kind).replace('@', value);
        let no_pad = if is_mysql() { "0900" } else { "nopad" };
        pair.run(&deployment, &script.replace("nopad", no_pad));
    }
}

const STORED_KEYS: &str = "
CREATE TABLE tokens (id TYPE PRIMARY KEY, user INT, FOREIGN KEY (user) REFERENCES users (id))
CREATE TABLE uses (id INT PRIMARY KEY, token TYPE, FOREIGN KEY (token) REFERENCES tokens (id))
INSERT INTO tokens VALUES (@, 1)
INSERT INTO uses VALUES (1, @)
INSERT IGNORE INTO uses VALUES (2, @)
SELECT id FROM uses
DROP TABLE uses, tokens";
