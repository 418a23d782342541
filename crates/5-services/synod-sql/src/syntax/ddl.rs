//! Finds the tables of DDL and maintenance statements. Column definitions stay tokens.

use super::{
    Action, Body, Definition, ListEntry, Parser, Span, TableList, TableName, TableSource, TokenKind,
};

impl Parser<'_> {
    pub(super) fn ddl(&mut self, first: &[u8]) -> Option<Body> {
        if first == b"truncate" {
            self.eat("table");
            return self.definition(Action::Truncate);
        }
        let replaces = self.eat_all(&["or", "replace"]);
        self.eat_any(&["online", "no_write_to_binlog", "local", "fulltext", "spatial"]);
        self.eat("unique");
        let is_temporary = self.eat("temporary");
        let object = self.advance().word(self.sql);
        self.features.may_be_missing = self.eat_all(&["if", "exists"]);
        let may_exist = self.eat_all(&["if", "not", "exists"]);
        if first == b"create" && &*object == b"table" {
            let (at, mark_count) = (self.at, self.marks.len());
            self.features.table_source = self.table_source(replaces, may_exist);
            self.at = at;
            self.marks.truncate(mark_count);
        }
        match (first, &*object) {
            _ if is_temporary => {
                self.features.temporary = self.qualified_name().filter(|_| first == b"create");
                None
            }
            (_, b"database" | b"schema") => {
                let name = self.peek().span.string(self.sql);
                let mut shards = self.catalog.shards.values();
                let is_ours = name.eq_ignore_ascii_case("_synod")
                    || shards.any(|shard| shard.database.eq_ignore_ascii_case(&name));
                let is_current = self.catalog.is_database(name.as_bytes())
                    || matches!(
                        &*self.word(),
                        b"default"
                            | b"character"
                            | b"charset"
                            | b"collate"
                            | b"comment"
                            | b"encryption"
                            | b"read"
                    );
                self.marks.push((self.peek().span, super::Mark::Qualifier));
                if self.catalog.is_database(name.as_bytes()) {
                    self.advance();
                    let is_bare = self.peek().kind == TokenKind::End;
                    let options = match is_bare {
                        true => Span::new(0, 0),
                        false => Span::new(self.start(), self.sql.len() as u32),
                    };
                    let creates = first == b"create";
                    self.features.drops_database =
                        first == b"drop" && is_bare || creates && replaces;
                    self.features.database_options = creates.then_some(options);
                }
                self.skip_rest();
                Some(match first {
                    b"alter" if is_current => Body::Database,
                    b"create" if !replaces => Body::Primary,
                    _ if !is_ours => Body::Primary,
                    _ => Body::Undistributed(
                        "it would change the database of only one shard; `synod sql unshard` the tables first",
                    ),
                })
            }
            (b"create", b"table") => self.definition(Action::Create),
            (b"alter", b"table") => self.definition(Action::Alter),
            (b"create" | b"drop", b"index") => {
                self.name()?;
                if self.eat("using") {
                    self.advance();
                }
                self.require("on")?;
                self.definition(Action::Index)
            }
            (b"rename", b"table" | b"tables") => self.table_list(true, |parser| {
                parser.require("to")?;
                parser.table_name().map(Some)
            }),
            (_, b"table" | b"tables") => {
                let list = self.table_list(first == b"drop", |_| Some(None));
                self.skip_rest();
                list
            }
            _ => None,
        }
    }

    pub(super) fn lock_tables(&mut self) -> Option<Body> {
        self.eat_any(&["tables", "table"]).then_some(())?;
        let list = self.table_list(false, |parser| {
            while parser.peek().is_name() && !parser.is("wait") && !parser.is("nowait") {
                parser.advance();
            }
            Some(None)
        });
        if self.eat_any(&["wait", "nowait"]) {
            self.advance();
        }
        list
    }

    /// `after` reads what follows each table, and returns its new name if it gets one.
    fn table_list(
        &mut self,
        is_ddl: bool,
        after: fn(&mut Self) -> Option<Option<TableName>>,
    ) -> Option<Body> {
        let start = self.start();
        let entries = self.list(|parser| {
            let (start, table, new_name) = (parser.start(), parser.table_name()?, after(parser)?);
            Some(ListEntry { span: parser.since(start), table, new_name })
        })?;
        Some(Body::TableList(TableList { is_ddl, span: self.since(start), entries }))
    }

    /// Starts at the name of a new table.
    fn table_source(&mut self, replaces: bool, may_exist: bool) -> Option<TableSource> {
        let (table, mut verb) = (self.qualified_name()?, "INSERT");
        while self.peek().kind != TokenKind::End {
            let depth =
                self.tokens[self.at..].iter().take_while(|token| token.is(self.sql, "(")).count();
            match &*self.ahead(depth).word(self.sql) {
                b"like" => return Some(TableSource::Columns),
                b"with" if self.is_next("system") => {}
                b"select" | b"with" | b"table" | b"values" => {
                    return Some(TableSource::Query {
                        table,
                        replaces,
                        may_exist,
                        verb,
                        start: self.start(),
                    });
                }
                b"ignore" => verb = "INSERT IGNORE",
                b"replace" => verb = "REPLACE",
                _ => {}
            }
            if self.advance().is(self.sql, "(") {
                self.close()?;
            }
        }
        None
    }

    fn definition(&mut self, action: Action) -> Option<Body> {
        let (table, mut new_name, mut parents) = (self.table_name()?, None, Vec::new());
        let tokens = self.tokens[self.at..self.tokens.len() - 1].to_vec();
        while self.peek().kind != TokenKind::End {
            match &*self.advance().word(self.sql) {
                b"references" => parents.push(self.table_name()?),
                b"like" if matches!(self.features.table_source, Some(TableSource::Columns)) => {
                    self.mention_from(self.at)
                }
                b"select" | b"table" | b"union" => {
                    self.mentions.push(table.name);
                    self.mention_from(self.at);
                    self.skip_rest();
                }
                b"rename" if !self.eat_any(&["column", "index", "key"]) => {
                    self.eat_any(&["to", "as", "="]);
                    new_name.replace(self.table_name()?).is_none().then_some(())?;
                }
                _ => {}
            }
        }
        Some(Body::Definition(Definition { action, table, new_name, parents, tokens }))
    }
}
