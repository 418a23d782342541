//! Keeps a transaction from reading a follower row in two places.
//!
//! A row that moves with its parent stays on the old shard for earlier snapshots. If their transaction then
//! writes the row, or adds one to its parent, that write is on the new shard, and no read can combine both.
//!
//! The transaction's own move of a parent rewrites the followers as they are now. If its snapshot has them
//! otherwise, no read can show that snapshot any more.

use synod_mysql_wire::SqlError;
use synod_sql::{Catalog, Changes, Statement};
use synod_sql_store::Mark;

use crate::session::Session;
use crate::transaction::rolled_back;

pub(crate) struct MovedFollowers {
    /// From before the snapshot.
    mark: Mark,
    /// The tables with moves that the snapshot may lack, or whose moved rows differ from it.
    moved: u64,
    /// The tables that the transaction has written since the snapshot.
    written: u64,
    /// `moved` was read after the last write. Later moves do not matter, because written rows are locked.
    is_current: bool,
    /// The tables of the writes to a primary key that the snapshot has on another shard (`reused_keys.rs`).
    reused: u64,
    /// The tables in which the transaction may have written rows without reading their primary keys.
    unread: u64,
}

impl MovedFollowers {
    /// `lacking` are the changes from before the mark that the snapshot may lack.
    pub fn after(mark: Mark, lacking: Changes) -> Box<Self> {
        let moved = lacking.moved;
        Box::new(MovedFollowers {
            mark,
            moved,
            written: 0,
            is_current: false,
            reused: 0,
            unread: 0,
        })
    }

    pub fn record_write(&mut self, tables: u64) {
        self.written |= tables;
        self.is_current = false;
    }

    /// Records that the transaction has moved rows of the table that differ from those in its snapshot.
    pub fn record_outdated(&mut self, table: &str) {
        let bit = Changes::bit(table.as_bytes());
        self.moved |= bit;
        self.record_write(bit);
    }

    pub fn record_reused_key(&mut self, tables: u64) {
        self.reused |= tables;
    }

    pub fn record_unread(&mut self, tables: u64) {
        self.unread |= tables;
    }
}

impl Session<'_> {
    /// `None` unless the transaction has a snapshot of all shards.
    pub fn moved_followers(&mut self) -> Option<&mut MovedFollowers> {
        self.shards.transaction.as_mut()?.views.moves.as_deref_mut()
    }

    /// Precedes a plain read. Fails if it could show the transaction's writes beside rows that have moved.
    pub(super) async fn check_moved_followers(
        &mut self,
        statement: &Statement,
        catalog: &Catalog,
    ) -> Result<(), SqlError> {
        let (router, views) = (self.router, &mut self.shards.begin().views);
        let Some(moves) = &mut views.moves else { return Ok(()) };
        if moves.reused != 0 && moves.reused & statement.table_bits(catalog) != 0 {
            return Err(rolled_back(
                "the transaction has written a row whose primary key may be on another shard in its snapshot",
            ));
        }
        let family = statement.follower_changes(catalog);
        let mut relevant = if family.written & moves.written == 0 { 0 } else { family.moved };
        if moves.unread != 0 {
            relevant |= moves.unread & statement.own_bits(catalog);
        }
        if relevant == 0 {
            return Ok(());
        }
        if !moves.is_current {
            moves.moved |= Box::pin(router.changes_after(&moves.mark)).await?.moved;
            moves.is_current = true;
        }
        match relevant & moves.moved {
            0 => Ok(()),
            _ => Err(rolled_back(
                "rows that the transaction has written may have moved to another shard since its snapshot; \
                 if this recurs, read them with FOR UPDATE, or use READ COMMITTED",
            )),
        }
    }
}
