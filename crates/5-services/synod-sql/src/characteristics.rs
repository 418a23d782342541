//! The access mode and the isolation level that a client states for one transaction.

/// `None` stands for the session's setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Characteristics {
    pub read_only: Option<bool>,
    /// As the system variable spells it, such as `READ-COMMITTED`.
    pub isolation: Option<&'static str>,
}

impl Characteristics {
    /// Whether this system variable holds one of them.
    pub fn is_variable(name: &str) -> bool {
        matches!(name.split_once('_'), Some(("tx" | "transaction", "read_only" | "isolation")))
    }

    /// The meaning of a literal in such a variable. `None` if it is not a valid value.
    pub fn from_variable(name: &str, literal: &str) -> Option<Self> {
        let value = literal.trim_matches(['\'', '"']).to_ascii_uppercase();
        if name.ends_with("isolation") {
            let position =
                LEVELS.iter().position(|level| *level == value).or(value.parse().ok())?;
            return Some(Characteristics {
                read_only: None,
                isolation: Some(*LEVELS.get(position)?),
            });
        }
        let read_only = match value.as_str() {
            "1" | "ON" | "TRUE" => true,
            "0" | "OFF" | "FALSE" => false,
            _ => return None,
        };
        Some(Characteristics { read_only: Some(read_only), isolation: None })
    }

    /// Takes what is not stated from `earlier`.
    #[must_use]
    pub fn or(self, earlier: Self) -> Self {
        Characteristics {
            read_only: self.read_only.or(earlier.read_only),
            isolation: self.isolation.or(earlier.isolation),
        }
    }

    /// Whether nothing is stated.
    pub fn is_empty(self) -> bool {
        self == Characteristics::default()
    }

    /// The statement that applies them to a connection's next transaction, if one is needed.
    pub fn statement(self) -> Option<String> {
        let access = self.read_only.map(|only| if only { "READ ONLY" } else { "READ WRITE" });
        let level =
            self.isolation.map(|level| format!("ISOLATION LEVEL {}", level.replace('-', " ")));
        let clauses = Vec::from_iter(access.into_iter().chain(level.as_deref()));
        (!clauses.is_empty()).then(|| format!("SET TRANSACTION {}", clauses.join(", ")))
    }

    /// The same as system variables, each with its value as a literal.
    pub fn variables(self, is_mariadb: bool) -> impl Iterator<Item = (String, String)> {
        let prefix = if is_mariadb { "tx" } else { "transaction" };
        let access =
            self.read_only.map(|only| (format!("{prefix}_read_only"), u8::from(only).to_string()));
        let level =
            self.isolation.map(|level| (format!("{prefix}_isolation"), format!("'{level}'")));
        access.into_iter().chain(level)
    }
}

/// In the order of their numbers.
pub(crate) const LEVELS: [&str; 4] =
    ["READ-UNCOMMITTED", "READ-COMMITTED", "REPEATABLE-READ", "SERIALIZABLE"];
