//! Runs statements through Synod and on an unsplit database, and compares the outcomes.

use synod_mysql_wire::{SqlError, code};

use crate::sql_support::{Client, Deployment};

pub struct Pair {
    pub split: Client,
    pub plain: Client,
}

impl Pair {
    pub fn new(deployment: &Deployment) -> Pair {
        deployment.servers[0].create_database("plain");
        Pair { split: deployment.connect(), plain: deployment.servers[0].connect("plain") }
    }

    /// Each line is a statement, or `$` and the arguments of `synod sql`. Indented lines continue it. It must
    /// succeed, unless `=>` gives the code of both servers' error, or a part of Synod's refusal.
    /// `? TABLE: RULE, ...` checks how tables are distributed.
    pub fn run(&mut self, deployment: &Deployment, script: &str) {
        let script = script.replace("\n  ", " ");
        for line in script.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            if let Some(rules) = line.strip_prefix("? ") {
                let status = deployment.routers.status();
                for (name, rule) in rules.split(", ").map(|it| it.split_once(": ").unwrap()) {
                    let table =
                        status["tables"].as_array().unwrap().iter().find(|it| it["name"] == name);
                    let found = table.map_or("unsharded", |it| it["rule"].as_str().unwrap());
                    assert_eq!(found, rule, "{line}: {name}");
                }
                continue;
            }
            let (sql, error) = line.split_once(" => ").map_or((line, None), |(a, b)| (a, Some(b)));
            let arguments =
                sql.strip_prefix('$').map(|rest| Vec::from_iter(rest.split_whitespace()));
            match (arguments, error) {
                (Some(arguments), None) => drop(deployment.sql(&arguments)),
                (Some(arguments), Some(reason)) => {
                    let error = deployment.routers.try_sql(&arguments).expect_err(line);
                    assert!(error.contains(reason), "{line}: {error}");
                }
                (None, Some(reason)) if reason.parse::<u16>().is_err() => {
                    let error = self.split.error(sql);
                    assert!(
                        error.code == code::NOT_SUPPORTED && error.message.contains(reason),
                        "{line}: {error}"
                    );
                }
                (None, expected) => {
                    let error = self.compare(sql);
                    let code = error.as_ref().map(|error| error.code.to_string());
                    assert_eq!(code.as_deref(), expected, "{line}: {error:?}");
                }
            }
        }
    }

    /// Returns the error, which both must have.
    pub fn compare(&mut self, sql: &str) -> Option<SqlError> {
        let results = [&mut self.split, &mut self.plain].map(|client| client.try_rows(sql));
        let [split, plain] = results.clone().map(|mut result| {
            result.iter_mut().for_each(|rows| rows.sort());
            result.map_err(|error| error.code)
        });
        let error = results.into_iter().find_map(Result::err);
        assert_eq!(split, plain, "{sql}: {error:?}");
        error
    }

    /// Compares the rows and foreign keys of all tables.
    pub fn compare_tables(&mut self) {
        for table in self.plain.rows("SHOW TABLES") {
            assert_eq!(self.compare(&format!("SELECT * FROM {}", table[0])), None);
        }
        assert_eq!(self.compare(KEYS), None);
    }
}

const KEYS: &str = "SELECT TABLE_NAME, CONSTRAINT_NAME, REFERENCED_TABLE_NAME, DELETE_RULE, UPDATE_RULE \
    FROM information_schema.REFERENTIAL_CONSTRAINTS \
    WHERE CONSTRAINT_SCHEMA = DATABASE() AND UNIQUE_CONSTRAINT_SCHEMA = DATABASE()";
