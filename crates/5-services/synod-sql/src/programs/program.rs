//! What the catalog records about a program.
//!
//! A record has only the names in the program's own text. What these lead to is worked out for each
//! statement, so records stay valid when tables are split or renamed, or other programs change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::quote_name;

/// All programs, by the lower-case name that a statement uses to run them. A trigger has that of its table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Programs(pub BTreeMap<String, Vec<Program>>);

impl Programs {
    /// Adds a program, and keeps any other of the same name.
    pub fn insert(&mut self, program: Program) {
        self.0.entry(program.key().to_lowercase()).or_default().push(program);
    }

    /// In the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = &Program> {
        self.0.values().flatten()
    }

    /// The programs of any kind and database that this name may run.
    pub fn named(&self, name: &[u8]) -> &[Program] {
        if self.0.is_empty() {
            return &[];
        }
        let mut name = crate::decode_name(name);
        if name.chars().any(char::is_uppercase) {
            name = name.to_lowercase().into();
        }
        self.0.get(&*name).map_or(&[], Vec::as_slice)
    }
}

/// A view, stored routine, trigger or event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    pub kind: ProgramKind,
    pub name: ObjectName,
    /// A trigger's table.
    pub table: Option<String>,
    /// Whether it is a trigger of insertions.
    pub is_on_insert: bool,
    pub effects: Effects,
    /// A view's `SELECT` in the default SQL mode, unless the router cannot reproduce it.
    pub query: Option<String>,
    /// That of a view's string literals, if it has any.
    pub collation: Option<String>,
    /// Whether that is the default of its character set.
    #[serde(default)]
    pub has_default_collation: bool,
    /// Of a view's `SHOW CREATE`, or of another program's row in `information_schema`. 0 if the primary
    /// shard has not shown one.
    pub fingerprint: u64,
    /// The server is about to get this definition. Statements that reach it wait.
    pub is_pending: bool,
}

impl Program {
    /// A program that uses nothing.
    pub fn new(kind: ProgramKind, name: ObjectName, table: Option<String>) -> Program {
        let effects = Effects::default();
        Program {
            kind,
            name,
            table,
            is_on_insert: false,
            effects,
            query: None,
            collation: None,
            has_default_collation: false,
            fingerprint: 0,
            is_pending: false,
        }
    }

    /// The name that a statement uses to run it.
    pub fn key(&self) -> &str {
        self.table.as_ref().unwrap_or(&self.name.name)
    }

    /// Whether it is a trigger that uses tables and leaves its row as it is. The primary shard gets every
    /// write to a copied table, so such a trigger runs there alone, once for each row.
    pub fn stays_on_primary(&self) -> bool {
        let Effects { uses, assigned, .. } = &self.effects;
        // A procedure can assign a column through a parameter.
        self.kind == ProgramKind::Trigger
            && assigned.is_empty()
            && uses.iter().all(|(access, _)| *access != Access::Procedure)
            && uses.iter().any(|(access, _)| access.is_to_rows())
    }

    pub(crate) fn is_routine(&self) -> bool {
        matches!(self.kind, ProgramKind::Function | ProgramKind::Procedure)
    }
}

impl fmt::Display for Program {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the {} {}", self.kind.keyword(), self.name)
    }
}

/// Each kind has its own namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProgramKind {
    View,
    Function,
    Procedure,
    Trigger,
    Event,
}

impl ProgramKind {
    /// The kind with this keyword, in any case.
    pub fn parse(word: &[u8]) -> Option<ProgramKind> {
        let all = [Self::View, Self::Function, Self::Procedure, Self::Trigger, Self::Event];
        all.into_iter().find(|kind| word.eq_ignore_ascii_case(kind.keyword().as_bytes()))
    }

    /// The word after `CREATE`, in lower case.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::View => "view",
            Self::Function => "function",
            Self::Procedure => "procedure",
            Self::Trigger => "trigger",
            Self::Event => "event",
        }
    }
}

/// The name of a table or a program. It is displayed as SQL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectName {
    pub database: String,
    pub name: String,
}

impl fmt::Display for ObjectName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}", quote_name(&self.database), quote_name(&self.name))
    }
}

/// What a piece of SQL may do. In doubt it does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effects {
    /// Includes built-in functions, and other names that stand for no object.
    pub uses: BTreeSet<(Access, ObjectName)>,
    /// The columns of `NEW` that it assigns.
    pub assigned: BTreeSet<String>,
    /// The columns of `NEW` that it names, if it is a `BEFORE INSERT` trigger.
    #[serde(default)]
    pub used_before_insert: BTreeSet<String>,
    /// It uses user variables, or other state of its connection.
    pub uses_session: bool,
    #[serde(default)]
    pub needs: super::ProgramNeeds,
    /// Its result may differ between servers.
    pub is_volatile: bool,
    /// Why there may be further effects. The text continues a sentence that starts with the program.
    pub unknown: Option<String>,
}

impl Effects {
    pub(super) fn may_wait(&self) -> bool {
        self.uses.iter().any(|(access, ObjectName { name, .. })| match access {
            Access::Lock | Access::Write => true,
            Access::Function => {
                ["get_lock", "sleep"].iter().any(|it| name.eq_ignore_ascii_case(it))
            }
            Access::Read | Access::Procedure => false,
        })
    }
}

/// How a name is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Access {
    Read,
    /// A locking read.
    Lock,
    /// A change of rows or of the definition.
    Write,
    Function,
    Procedure,
}

impl Access {
    /// Whether the name is that of a table or a view.
    pub fn is_to_rows(self) -> bool {
        self <= Access::Write
    }
}
