//! Reads `LOAD DATA` and `LOAD XML`, and redirects them from a distributed table to a temporary one.
//!
//! The file's format stays text, because only a server reads the file.

use std::borrow::Cow;

use super::{Body, Mark, Parser, Span, TableName, TokenKind, tokenize};
use crate::catalog::same_name;
use crate::{Catalog, ColumnSchema, Statement, quote_name};

/// The statements that load a file into a distributed table, in their order.
#[derive(Debug)]
pub struct StagedLoad {
    /// Creates a temporary table with the same name and columns on the primary shard, in `_synod`.
    pub create: String,
    pub load: Vec<u8>,
    /// An `INSERT ... SELECT` of its rows, in the order of the file.
    pub insert: Vec<u8>,
    pub drop: String,
}

struct Load {
    local_file: Option<Span>,
    /// The start of an `INSERT` that treats duplicates in the same way.
    verb: &'static str,
    table: TableName,
    /// The table's name and `PARTITION`.
    target: Span,
    /// Where the list of fields would be, if there is none.
    missing_list: Option<u32>,
    /// The columns in that list and in `SET`.
    assigned: Vec<Span>,
}

impl Parser<'_> {
    pub(super) fn load_statement(&mut self) -> Option<Body> {
        let load = self.load()?;
        self.features.session.loads_file = true;
        self.tables.push(load.table);
        // It can run as it is only if none of its tables is distributed.
        let local = self.tables.iter().filter(|name| self.catalog.is_local(self.sql, **name));
        self.mentions.extend(local.map(|name| name.name));
        Some(Body::Unparsed(load.target))
    }

    fn load(&mut self) -> Option<Load> {
        self.eat_any(&["data", "xml"]).then_some(())?;
        self.eat_any(&["low_priority", "concurrent"]);
        let is_local = self.eat("local");
        self.require("infile")?;
        let file = Some(self.advance()).filter(|file| file.kind == TokenKind::Text)?;
        let verb = match self.eat("replace") {
            true => "REPLACE",
            false if self.eat("ignore") || is_local => "INSERT IGNORE",
            false => "INSERT",
        };
        self.eat_all(&["into", "table"]).then_some(())?;
        let (start, table) = (self.start(), self.qualified_name()?);
        if self.eat("partition") {
            self.skip_parentheses()?;
        }
        let target = self.since(start);
        let _ = self.eat_all(&["character", "set"]) || self.eat_all(&["char", "set"]);
        while !self.is("(") && !self.is("set") && self.peek().kind != TokenKind::End {
            self.advance();
        }
        let (mut assigned, mut missing_list) = (Vec::new(), Some(self.end()));
        if self.eat("(") {
            missing_list = self.is(")").then(|| self.end());
            while !self.eat(")") {
                match self.eat("@") {
                    true => self.variable(),
                    false => assigned.push(self.column_name()?.name),
                }
                self.eat(",");
            }
        }
        if self.eat("set") {
            assigned.extend(self.list(|parser| {
                let column = parser.column_name()?.name;
                parser.eat_any(&["=", ":="]).then_some(())?;
                parser.expr().map(|_| column)
            })?);
        }
        Some(Load {
            local_file: is_local.then_some(file.span),
            verb,
            table,
            target,
            missing_list,
            assigned,
        })
    }
}

impl Statement {
    /// The only file that the client may be asked for during this statement.
    pub fn local_file(&self, catalog: &Catalog) -> Option<Cow<'_, [u8]>> {
        Some(self.load(catalog)?.local_file?.unquote(&self.sql, !self.mode.no_backslash_escapes))
    }

    /// `None` unless it loads a file into a distributed table.
    pub fn staged_load(&self, catalog: &Catalog) -> Option<StagedLoad> {
        let (load, sql) = (self.load(catalog)?, &self.sql);
        let (name, table) =
            catalog.find(sql, load.table).filter(|(_, table)| table.is_distributed())?;
        let (schema, name) = (table.schema.as_ref()?, quote_name(name));
        let staging = format!("_synod.{name}");
        let mut changes = vec![(load.target, self.mode.encode(&format!(" {staging} ")))];
        if let Some(at) = load.missing_list {
            let list = names(schema.visible_columns());
            let list =
                if sql[..at as usize].ends_with(b"(") { list } else { format!(" ({list}) ") };
            changes.push((Span::new(at, at), self.mode.encode(&list)));
        }
        let is_loaded = |column: &&ColumnSchema| {
            let is_same = |name: &Span| {
                same_name(self.mode.decode(&name.name(sql)).as_bytes(), column.name.as_bytes())
            };
            load.assigned.iter().any(is_same)
                || load.missing_list.is_some() && !column.extra.contains("invisible")
                // `LOAD DATA` gives such a column the zero of its type, where `INSERT` fails.
                || column.default.is_none()
        };
        let columns =
            names(schema.columns.iter().filter(is_loaded).filter(|column| !column.is_generated()));
        let computed = schema
            .columns
            .iter()
            .filter(|column| column.is_auto_increment() || column.is_generated());
        let nullable =
            String::from_iter(computed.map(|column| {
                format!(", {} {} NULL", quote_name(&column.name), column.column_type)
            }));
        let select = format!(
            " ({columns}) SELECT {columns} FROM {staging} AS _synod_file ORDER BY _synod_row"
        );
        Some(StagedLoad {
            create: format!(
                "CREATE TEMPORARY TABLE {staging} (_synod_row SERIAL{nullable}) ENGINE = InnoDB \
                 SELECT {} FROM {name} LIMIT 0",
                names(schema.columns.iter())
            ),
            load: self.substitute(changes),
            insert: [
                load.verb.as_bytes(),
                b" INTO ",
                load.target.of(sql),
                &self.mode.encode(&select),
            ]
            .concat(),
            drop: format!("DROP TEMPORARY TABLE IF EXISTS {staging}"),
        })
    }

    fn load(&self, catalog: &Catalog) -> Option<Load> {
        let mut parser =
            Parser::new(tokenize(&self.sql, catalog, self.mode).ok()?.0, catalog, self.mode);
        let parameters = self.marks.iter().filter(|(_, mark)| matches!(mark, Mark::Parameter(_)));
        parser.parameters.extend(parameters.map(|(span, _)| span.start));
        parser.at =
            parser.tokens.partition_point(|token| token.span.start < self.features.prefix.end);
        parser.require("load")?;
        parser.load()
    }
}

fn names<'c>(columns: impl Iterator<Item = &'c ColumnSchema>) -> String {
    Vec::from_iter(columns.map(|column| quote_name(&column.name))).join(", ")
}
