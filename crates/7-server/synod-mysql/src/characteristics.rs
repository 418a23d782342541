//! Applies `READ ONLY` and isolation levels for as long as one server would, whichever connections are used.

use std::sync::Arc;

use synod_mysql_wire::{SqlError, code};
use synod_sql::Characteristics;

use crate::client::Outcome;
use crate::session::Session;
use crate::statement::Request;

impl Session<'_> {
    /// Fails if a transaction is in progress.
    pub async fn check_between_transactions(&mut self) -> Result<(), SqlError> {
        self.shards.end_unless_started().await?;
        if self.shards.transaction.is_some() {
            let message =
                "Transaction characteristics can't be changed while a transaction is in progress";
            return Err(SqlError::new(code::IN_TRANSACTION, message));
        }
        Ok(())
    }

    pub fn set_next_transaction(&mut self, stated: Characteristics) {
        self.shards.next_characteristics = stated.or(self.shards.next_characteristics);
    }

    /// With `autocommit`, a statement is itself the transaction that `SET TRANSACTION` has described.
    pub fn has_statement_characteristics(&self) -> bool {
        self.settings.autocommit && !self.shards.next_characteristics.is_empty()
    }

    /// Runs such a statement. The shards get the characteristics as session variables, which the next user of
    /// a connection replaces even if this statement fails.
    pub async fn route_with_characteristics(
        &mut self,
        request: Request<'_>,
    ) -> Result<Outcome, SqlError> {
        let (stated, catalog) =
            (self.shards.next_characteristics, self.router.cluster.store.catalog());
        let (has_tables, own) =
            (request.statement.session_use().has_tables, self.settings.variables.clone());
        if has_tables || request.statement.may_run_stored_program(&catalog) {
            Arc::make_mut(&mut self.settings.variables)
                .extend(stated.variables(catalog.is_mariadb()));
        }
        let result = self.route(request).await;
        self.settings.variables = own;
        let has_started =
            has_tables && !result.as_ref().is_err_and(|error| NOT_STARTED.contains(&error.code));
        self.shards.next_characteristics =
            if has_started { Characteristics::default() } else { stated };
        result
    }

    /// Precedes a `SET` of one of the session's characteristics. An open transaction keeps the old value,
    /// also on the shards that it uses later.
    pub async fn keep_for_open_transaction(&mut self, name: &str) -> Result<(), SqlError> {
        self.shards.end_unless_started().await?;
        let old = self.settings.variables.get(name).map_or("OFF", String::as_str);
        if let Some(open) = &mut self.shards.transaction {
            let old = Characteristics::from_variable(name, old).unwrap_or_default();
            open.characteristics = open.characteristics.or(old);
        }
        Ok(())
    }

    /// Follows such a `SET`, which overrides an earlier `SET TRANSACTION`.
    pub fn forget_for_next_transaction(&mut self, name: &str) {
        if name.ends_with("isolation") {
            self.shards.next_characteristics.isolation = None;
        } else {
            self.shards.next_characteristics.read_only = None;
        }
    }
}

/// A statement fails with these before its transaction starts.
const NOT_STARTED: [u16; 5] = [
    READ_ONLY_TRANSACTION,
    code::PARSE,
    code::NO_SUCH_TABLE,
    code::NOT_SUPPORTED,
    code::SHARD_UNAVAILABLE,
];
const READ_ONLY_TRANSACTION: u16 = 1792;
