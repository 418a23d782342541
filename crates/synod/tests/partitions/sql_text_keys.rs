//! Text shard keys in many scripts, collations and character sets, compared with an unsplit database.

use synod_mysql_wire::{ColumnType, Format, Parameter, ParameterType};

use crate::sql_support::{Client, Deployment, is_mysql};

#[test]
fn equal_text_keys_share_a_shard_whoever_places_them() {
    let Some(deployment) = Deployment::start(1, 1, 3) else { return };
    deployment.servers[0].create_database("whole");
    let mut both = Both([deployment.connect(), deployment.servers[0].connect("whole")]);
    let newest = if is_mysql() { "utf8mb4_0900" } else { "utf8mb4_uca1400" };
    // Each table is named after the collation of its key.
    let mut tables = Vec::from(COLLATIONS.map(String::from));
    tables.extend(["ai_ci", "as_cs"].map(|variant| format!("{newest}_{variant}")));
    for table in &tables {
        let columns = format!("n INT, k VARCHAR(12) COLLATE {table}, PRIMARY KEY (k, n)");
        both.succeed(format!("CREATE TABLE {table} ({columns})"));
        both.succeed(insert(table, 0));
    }
    let others = Vec::from_iter(tables[1..].iter().map(|table| format!("--with={table}.k")));
    let mut arguments = vec!["shard", &tables[0], "--by", "hash(k)"];
    arguments.extend(others.iter().map(String::as_str));
    assert_eq!(deployment.routers.catalog_format(), 1);
    deployment.sql(&arguments);
    assert_eq!(deployment.routers.catalog_format(), 2);
    for table in &tables {
        both.succeed(insert(table, 1_000));
        for key in keys(table).step_by(3) {
            both.succeed(format!("SELECT n FROM {table} WHERE k = '{key}'"));
        }
    }
    check_character_sets(&mut both);
    both.succeed("UPDATE utf8mb4_general_ci SET k = CONCAT(k, 'ж') WHERE n < 20");
    both.succeed("INSERT INTO utf8mb4_general_ci SELECT n + 5000, k FROM latin1_swedish_ci");
    both.succeed("INSERT INTO utf8mb4_general_ci VALUES (9000, N'É'), (9001, _cp1251 X'e9')");
    // The key gets the table's default collation, and with it other hashes, so the rows move.
    both.succeed("ALTER TABLE utf8mb3_unicode_ci MODIFY k VARCHAR(20)");
    assert!(deployment.shard(2).number("SELECT COUNT(*) FROM utf8mb3_unicode_ci") > 0);
    for key in keys("utf8mb3") {
        both.succeed(format!("SELECT n FROM utf8mb3_unicode_ci WHERE k = '{key}'"));
    }
    for table in &tables {
        both.succeed(format!("SELECT MIN(n), COUNT(*) FROM {table} GROUP BY k ORDER BY 1"));
    }
    both.succeed("SELECT a.n, b.n FROM utf8mb4_bin a JOIN utf8mb4_general_ci b ON a.k = b.k");

    let rows = ('\u{4e00}'..).take(900).map(|letter| format!("(-1, '{letter}')"));
    both.succeed(format!(
        "INSERT INTO utf8mb4_general_ci VALUES {}",
        Vec::from_iter(rows).join(",")
    ));
    for shard in 0..3 {
        let count = deployment.shard(shard).number("SELECT SUM(n < 0) FROM utf8mb4_general_ci");
        assert!((250..350).contains(&count), "{count}");
    }
    let plan = deployment.sql(&["explain", "SELECT n FROM utf8mb4_bin WHERE k = '東京'"]);
    assert!(plan.contains("one shard"), "{plan}");
}

/// The same bytes mean other characters, or none, depending on the session and on how they are sent.
fn check_character_sets(both: &mut Both) {
    let values: [&[u8]; 3] = [b"\xe9", "é".as_bytes(), b"\xcc\xee\xf1\xea\xe2\xe0"];
    let mut number = 2_000;
    for names in ["latin1", "cp1251", "binary", "utf8mb4"] {
        both.succeed(format!("SET NAMES {names}"));
        for table in ["utf8mb4_general_ci", "latin1_swedish_ci"] {
            for (key, parameters) in values.into_iter().flat_map(spellings) {
                number += 1;
                let insert = format!("INSERT INTO {table} VALUES ({number}, ");
                let insert = [insert.as_bytes(), &key, b")"].concat();
                if names == "utf8mb4" && parameters.iter().any(is_invalid_utf8) {
                    // MySQL would store question marks, even in strict mode.
                    let stored = both.0[0].with(async |connection| {
                        connection.send_execute(&insert, &parameters).await?;
                        connection.read_ok().await
                    });
                    assert_eq!(stored.unwrap_err().code, 1366);
                } else if both.run(&insert, &parameters) {
                    let select = format!("SELECT n FROM {table} WHERE k = ");
                    both.run(&[select.as_bytes(), &key].concat(), &parameters);
                }
            }
        }
    }
    // These are 14 characters in latin1, of which the column keeps 12.
    both.succeed("SET NAMES latin1, sql_mode = ''");
    both.succeed("INSERT INTO utf8mb4_bin VALUES (1, 'ééééééä'), (2, 'ééééééö'), (3, 'ééééééü')");
    both.succeed("SELECT n FROM utf8mb4_bin WHERE k = 'éééééé'");
    both.succeed("SET NAMES utf8mb4");
}

fn is_invalid_utf8(Parameter { declared, value }: &Parameter<'_>) -> bool {
    declared.kind == ColumnType::VAR_STRING && str::from_utf8(value.unwrap()).is_err()
}

fn spellings(value: &[u8]) -> Vec<(Vec<u8>, Vec<Parameter<'_>>)> {
    let literals = ["'", "_binary'", "_latin1'", "_utf8mb4 '"]
        .map(|start| ([start.as_bytes(), value, b"'"].concat(), Vec::new()));
    let parameters = [ColumnType::VAR_STRING, ColumnType::BLOB].map(|kind| {
        let declared = ParameterType { kind, is_unsigned: false };
        (b"?".to_vec(), vec![Parameter { declared, value: Some(value) }])
    });
    literals.into_iter().chain(parameters).collect()
}

/// Those that the table's character set has.
fn keys(table: &str) -> impl Iterator<Item = &'static str> {
    let last = match table.split('_').next() {
        Some("latin1") => '\u{ff}',
        Some("utf8mb3") => '\u{ffff}',
        _ => char::MAX,
    };
    KEYS.split('|').filter(move |key| key.chars().all(|letter| letter <= last))
}

fn insert(table: &str, first: usize) -> String {
    let rows = keys(table).zip(first..).map(|(key, number)| format!("({number}, '{key}')"));
    format!("INSERT INTO {table} VALUES {}", Vec::from_iter(rows).join(", "))
}

/// Synod, and the unsplit database.
struct Both([Client; 2]);

impl Both {
    fn succeed(&mut self, sql: impl AsRef<str>) {
        assert!(self.run(sql.as_ref().as_bytes(), &[]), "{}", sql.as_ref());
    }

    /// Both must return the same rows, or both fail. Returns whether they succeeded.
    fn run(&mut self, sql: &[u8], parameters: &[Parameter<'_>]) -> bool {
        let format = if parameters.is_empty() { Format::Text } else { Format::Binary };
        let [split, whole] = self.0.each_mut().map(|client| {
            client.with(async |connection| {
                match format {
                    Format::Text => connection.send_query(sql).await.unwrap(),
                    Format::Binary => connection.send_execute(sql, parameters).await.unwrap(),
                }
                connection.read_result(format).await.map(|(_, rows)| {
                    let mut rows = Vec::from_iter(rows.into_iter().map(|row| row.0));
                    rows.sort();
                    rows
                })
            })
        });
        let (is_same, sql) = (split.as_ref().ok() == whole.as_ref().ok(), sql.escape_ascii());
        assert!(is_same, "{sql} {parameters:?}:\n{split:?}\n{whole:?}");
        whole.is_ok()
    }
}

const COLLATIONS: [&str; 5] = [
    "utf8mb4_general_ci",
    "utf8mb3_unicode_ci",
    "utf8mb4_unicode_520_ci",
    "utf8mb4_bin",
    "latin1_swedish_ci",
];
/// Accents, expansions, contractions, spaces and ignorable characters, each beside what it may equal.
const KEYS: &str = "E|é|É  |e\u{301}|e\u{a0}|e \u{1}|\u{200b}e|Ｅ|e\t|Straße|STRASSE|strase|\
    Müller|muller|myller|æ|ae|ﬁn|fin|l·l|ll||\u{1}|Москва|МОСКВА|й|и\u{306}|οδός|ΟΔΟΣ|東京|\
    かな|カナ|가|\u{1100}\u{1161}|เก|กเ|٣|3|😀|😁";
