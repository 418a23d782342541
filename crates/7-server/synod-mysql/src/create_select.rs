//! Runs the steps of `CREATE TABLE ... SELECT`. A table that cannot be filled is dropped again.
//!
//! The table gets its name last, so that neither another session nor a repeated migration finds it empty.

use synod_mysql_wire::{OkPacket, SqlError, code};
use synod_sql::{CreateSelect, Distribution, Kind, Moves};

use crate::client::Outcome;
use crate::session::Session;
use crate::statement::Request;

impl Session<'_> {
    pub async fn create_select(
        &mut self,
        request: Request<'_>,
        steps: &CreateSelect,
    ) -> Result<Outcome, SqlError> {
        let name = match &steps.table {
            Some(name) if !name.starts_with(UNFINISHED) && !self.shards.has_table_locks => name,
            _ => return self.create_and_fill(request, steps).await,
        };
        let exists = match self.definition_lines(name).await {
            Ok(lines) if steps.replaces && lines[0].starts_with(b"CREATE TABLE") => true,
            Err(error) if error.code == code::NO_SUCH_TABLE => false,
            // The server says what is wrong with the name.
            _ => return self.create_and_fill(request, steps).await,
        };
        let cluster = &self.router.cluster;
        let other = format!("{UNFINISHED}{}_{}", self.connection_id(), cluster.now_ms());
        let rule = cluster.store.catalog().distribution(name).clone();
        let (mut before, mut after) = (Moves::new(), Moves::new());
        if rule != Distribution::Unsharded {
            before.insert(other.clone(), rule);
            after.insert(other.clone(), Distribution::Unsharded);
        }
        self.move_for_ddl(&before, &mut Vec::new()).await?;
        let result = self.fill_and_rename(request, steps, &other, name, exists).await;
        if let Err(error) = self.move_for_ddl(&after, &mut Vec::new()).await {
            self.add_ddl_note(error.code, error.message);
        }
        match result {
            Ok(ok) => Ok(Outcome { ok, rows: None }),
            Err(error) if error.code == TABLE_EXISTS && steps.may_exist => Ok(Outcome::default()),
            Err(error) => Err(SqlError { message: error.message.replace(&other, name), ..error }),
        }
    }

    async fn fill_and_rename(
        &mut self,
        request: Request<'_>,
        steps: &CreateSelect,
        other: &str,
        name: &str,
        exists: bool,
    ) -> Result<OkPacket, SqlError> {
        let statement =
            steps.renamed(request.statement, other, &self.router.cluster.store.catalog())?;
        let mut result = Ok(self.capture(Request { statement: &statement, ..request }).await?.ok);
        if exists {
            result = self.capture_text(&steps.drop).await.and(result);
        }
        if result.is_ok() {
            let mut rename = format!("RENAME TABLE {other} TO ").into_bytes();
            rename.extend(self.settings.mode.quote_name(name));
            result = self.capture_text(&rename).await.and(result);
        }
        if let Err(error) = &mut result
            && self.capture_text(format!("DROP TABLE {other}").as_bytes()).await.is_err()
        {
            error.message += &format!("; a table {UNFINISHED}* may remain");
        }
        result
    }

    async fn create_and_fill(
        &mut self,
        request: Request<'_>,
        steps: &CreateSelect,
    ) -> Result<Outcome, SqlError> {
        match self.capture(Request { statement: &steps.create, ..request }).await {
            Err(error) if error.code == TABLE_EXISTS && steps.may_exist => {
                return Ok(Outcome::default());
            }
            created => created?,
        };
        let mut filled = self.fill_new_table(request, steps).await;
        // A temporary table is filled in the client's transaction.
        if *request.statement.kind() == Kind::ImplicitCommit {
            match filled {
                Ok(ok) => filled = self.shards.commit().await.map(|()| ok),
                Err(_) => self.shards.rollback().await,
            }
        }
        if let Err(error) = &mut filled
            && self.capture_text(&steps.drop).await.is_err()
        {
            error.message += "; the new table could not be dropped";
        }
        filled.map(|ok| Outcome { ok, rows: None })
    }

    async fn fill_new_table(
        &mut self,
        request: Request<'_>,
        steps: &CreateSelect,
    ) -> Result<OkPacket, SqlError> {
        let columns = self.capture(Request { statement: &steps.columns, ..request }).await?.columns;
        let names = Vec::from_iter(columns.iter().map(|column| &column.name[..]));
        let insert = steps.insert(&names, &self.router.cluster.store.catalog())?;
        Ok(self.capture(Request { statement: &insert, ..request }).await?.ok)
    }
}

const TABLE_EXISTS: u16 = 1050;
const UNFINISHED: &str = "_synod_new_";
