//! Reads from DDL what a trial on an empty table cannot show. `safeguards` judges the trial's result.

use super::Planner;
use super::planner::{Result, refuse};
use crate::syntax::{Action, Definition, Token};
use crate::{Distribution, ShardId};

impl Planner<'_, '_> {
    /// The columns that an `ALTER TABLE` renames or drops, each with its new name.
    pub(super) fn renamed_columns(
        self,
        definition: &Definition,
    ) -> Result<Vec<(String, Option<String>)>> {
        let is_any =
            |token: &Token, words: &str| words.split(' ').any(|word| token.is(self.sql, word));
        let mut columns = Vec::new();
        for clause in self.alter_clauses(definition) {
            let [verb, rest @ ..] = clause else { continue };
            let skipped = rest.iter().take_while(|token| is_any(token, "column if exists")).count();
            let name = |token: &Token| self.string(token.span);
            match (&*verb.word(self.sql), &rest[skipped..]) {
                (b"discard" | b"import", _) => {
                    return refuse("a tablespace belongs to one server; use mysqldump");
                }
                (_, [first, ..]) if is_any(first, NOT_COLUMNS) => {}
                (b"drop", [old, ..]) => columns.push((name(old), None)),
                (b"change", [old, new, ..]) => columns.push((name(old), Some(name(new)))),
                (b"rename", [old, _, new]) if skipped > 0 => {
                    columns.push((name(old), Some(name(new))))
                }
                _ => {}
            }
        }
        Ok(columns)
    }

    /// Empty unless it is an `ALTER TABLE`.
    pub(super) fn alter_clauses(self, definition: &Definition) -> Vec<&[Token]> {
        let tokens = match &definition.tokens[..] {
            _ if definition.action != Action::Alter => return Vec::new(),
            [first, _, rest @ ..] if first.is(self.sql, "wait") => rest,
            [first, rest @ ..] if first.is(self.sql, "nowait") => rest,
            all => all,
        };
        let mut depth = 0;
        Vec::from_iter(tokens.split(|token| {
            depth += i32::from(token.is(self.sql, "(")) - i32::from(token.is(self.sql, ")"));
            depth == 0 && token.is(self.sql, ",")
        }))
    }

    /// The foreign keys of a table that is only on the primary shard need all rows of their parents there.
    pub(super) fn check_unsplit_child(self, definition: &Definition) -> Result<()> {
        for (parent, table) in
            definition.parents.iter().filter_map(|name| self.catalog.find(self.sql, *name))
        {
            if let Distribution::Sharded { column: key, map } = &table.distribution
                && table.distribution.shards() != [ShardId::PRIMARY]
            {
                let child = self.string(definition.table.name);
                let rule = Distribution::Sharded { column: "COLUMN".into(), map: map.clone() };
                return refuse(format_args!(
                    "no server could enforce a foreign key from `{child}`, which is not split, to `{parent}`; \
                     first run `synod sql shard {child} --by '{rule}'` with the column that \
                     refers to `{key}`, or do without the key"
                ));
            }
        }
        Ok(())
    }
}

const NOT_COLUMNS: &str = "constraint primary foreign index key check partition";
