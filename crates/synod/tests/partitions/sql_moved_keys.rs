//! A transaction writes rows that have moved between shards since its snapshot, and then reads their table.
//!
//! It must read what it would on one server, or get error 1213. Without a move, it must not get that error.

use synod_mysql_wire::code;

use crate::sql_support::{Client, Deployment};

const SCHEMA: [&str; 6] = [
    "CREATE TABLE colors (id INT PRIMARY KEY)",
    "CREATE TABLE users (id INT PRIMARY KEY, n INT)",
    "CREATE TABLE items (id INT PRIMARY KEY, user INT, tag INT, color INT, n INT, UNIQUE (user, tag), \
     FOREIGN KEY (user) REFERENCES users (id) ON DELETE CASCADE, \
     FOREIGN KEY (color) REFERENCES colors (id) ON DELETE SET NULL ON UPDATE CASCADE)",
    "CREATE TABLE tokens (id INT PRIMARY KEY, user INT, \
     FOREIGN KEY (user) REFERENCES users (id) ON DELETE CASCADE)",
    "CREATE PROCEDURE list_items() SELECT * FROM items ORDER BY id, user",
    "INSERT INTO colors VALUES (0), (1)",
];

const RESET: [&str; 4] = [
    "DELETE FROM users",
    "INSERT INTO users VALUES (0, 0), (1, 0)",
    "INSERT INTO items VALUES (0, 0, 0, 0, 0), (1, 1, 1, 1, 0)",
    "INSERT INTO tokens VALUES (0, 0)",
];

/// `@` is the ID and tag of an item, and `#` is a user or a color.
const MOVES: [&str; 6] = [
    "UPDATE items SET user = 1 - user WHERE id = @",
    "REPLACE INTO items VALUES (@, 1 - @, @, #, 0)",
    "INSERT INTO items VALUES (@, 1 - @, @, #, 0) ON DUPLICATE KEY UPDATE user = VALUES(user)",
    "BEGIN;DELETE FROM items WHERE id = @;INSERT INTO items VALUES (@, 1 - @, @, #, 0);COMMIT",
    "BEGIN;UPDATE items SET id = 8 WHERE id = @;INSERT INTO items VALUES (@, 1 - @, @, #, 0);COMMIT",
    "BEGIN;DELETE FROM items WHERE id = @;UPDATE items SET id = @ WHERE id = 1 - @;COMMIT",
];

const WRITES: [&str; 10] = [
    "UPDATE items SET n = 5 WHERE id = @",
    "UPDATE items i JOIN users u ON u.id = i.user SET i.n = 5 WHERE u.id = #",
    "DELETE i FROM items i JOIN colors c ON c.id = i.color WHERE c.id = #",
    "UPDATE items SET n = 5 WHERE user = # AND RAND() < 2",
    "DELETE FROM items WHERE tag = @ AND RAND() < 2",
    "DELETE FROM users WHERE id = #",
    "DELETE FROM colors WHERE id = #",
    "UPDATE colors SET id = 7 WHERE id = #",
    "INSERT INTO items VALUES (9, #, @, 0, 0) ON DUPLICATE KEY UPDATE n = 5",
    "REPLACE INTO items VALUES (9, #, @, 0, 5)",
];

const READ: &str = "SELECT * FROM items ORDER BY id, user";
const READS: [&str; 2] = [READ, "CALL list_items()"];

/// The transaction, and the session that commits beside it.
struct Sessions {
    reader: Client,
    other: Client,
}

impl Sessions {
    fn read_after(
        &mut self,
        commits: &str,
        write: &str,
        read: &str,
    ) -> Result<Vec<Vec<String>>, u16> {
        RESET.iter().for_each(|sql| drop(self.other.execute(sql)));
        self.reader.execute("BEGIN");
        self.reader.rows(READ);
        commits.split(';').for_each(|sql| drop(self.other.execute(sql)));
        let rows = self.reader.try_execute(write).and_then(|_| self.reader.try_rows(read));
        self.reader.execute("ROLLBACK");
        rows.map_err(|error| error.code)
    }
}

fn deploy() -> Option<(Deployment, [Sessions; 2])> {
    let deployment = Deployment::start(1, 1, 2)?;
    deployment.sql(&["shard", "users", "--by", "id % 2"]);
    for table in ["items", "tokens"] {
        deployment.sql(&["shard", table, "--by", "user % 2"]);
    }
    deployment.sql(&["copy", "colors"]);
    let url = deployment.servers[0].create_database("reference");
    let open = || Client::open(&url).unwrap();
    let mut sides = [
        Sessions { reader: deployment.connect(), other: deployment.connect() },
        Sessions { reader: open(), other: open() },
    ];
    for side in &mut sides {
        SCHEMA.iter().for_each(|sql| drop(side.other.execute(sql)));
    }
    Some((deployment, sides))
}

#[test]
fn no_write_shows_a_moved_row_beside_its_old_version() {
    let Some((_deployment, mut sides)) = deploy() else { return };
    for seed in synod_features::seeds(synod_features::by_tier(1, 5)) {
        let mut random = fastrand::Rng::with_seed(seed);
        for (commits, write) in MOVES.iter().flat_map(|it| WRITES.map(|write| (it, write))) {
            let read = READS[random.usize(..READS.len())];
            let [commits, write] = [commits, write].map(|sql| {
                let [item, other] = [(); 2].map(|()| random.u8(0..2).to_string());
                sql.replace('@', &item).replace('#', &other)
            });
            let [actual, expected] =
                sides.each_mut().map(|side| side.read_after(&commits, &write, read));
            assert!(
                actual == expected || actual == Err(code::DEADLOCK),
                "seed {seed}: {commits}, {write}, {read}: {actual:?}, but one server has {expected:?}"
            );
        }
    }
}

#[test]
fn only_a_write_that_may_reach_a_moved_row_fails_the_next_read() {
    let Some((_deployment, mut sides)) = deploy() else { return };
    let commits = [
        "UPDATE items SET n = 1",
        "UPDATE tokens SET user = 1",
        "REPLACE INTO items VALUES (0, 0, 0, 0, 1), (1, 1, 1, 1, 1)",
    ];
    let without_move = commits.into_iter().flat_map(|it| WRITES.map(|write| (it, write)));
    let beside_move = [
        "UPDATE items SET n = 5 WHERE id = 1",
        "UPDATE users SET n = 5",
        "INSERT INTO items VALUES (9, 0, 9, 0, 0)",
    ];
    let beside_move = beside_move.map(|write| ("UPDATE items SET user = 1 WHERE id = 0", write));
    for (commits, write) in without_move.chain(beside_move) {
        let write = write.replace(['@', '#'], "1");
        let [actual, expected] =
            sides.each_mut().map(|side| side.read_after(commits, &write, READ));
        assert_eq!(actual, expected, "{commits}, then {write}");
    }
}
