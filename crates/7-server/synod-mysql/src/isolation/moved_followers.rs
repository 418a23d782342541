//! Keeps a transaction from reading a follower row in two places.
//!
//! A row that moves with its parent stays on the old shard for earlier snapshots. If their transaction then
//! writes the row, or adds one to its parent, that write is on the new shard, and no read can combine both.

use synod_mysql_wire::SqlError;
use synod_sql::{Catalog, Changes, Statement};
use synod_sql_store::Mark;

use crate::session::Session;
use crate::transaction::rolled_back;

pub(crate) struct MovedFollowers {
    /// From before the snapshot.
    mark: Mark,
    /// The tables with moves that the snapshot may lack.
    moved: u64,
    /// The tables that the transaction has written since the snapshot.
    written: u64,
    /// `moved` was read after the last write. Later moves do not matter, because written rows are locked.
    is_current: bool,
}

impl MovedFollowers {
    /// `lacking` are the changes from before the mark that the snapshot may lack.
    pub fn after(mark: Mark, lacking: Changes) -> Box<Self> {
        Box::new(MovedFollowers { mark, moved: lacking.moved, written: 0, is_current: false })
    }

    pub fn record_write(&mut self, tables: u64) {
        self.written |= tables;
        self.is_current = false;
    }
}

impl Session<'_> {
    /// Precedes a plain read. Fails if it could show the transaction's writes beside rows that have moved.
    pub(super) async fn check_moved_followers(
        &mut self,
        statement: &Statement,
        catalog: &Catalog,
    ) -> Result<(), SqlError> {
        let (router, views) = (self.router, &mut self.shards.begin().views);
        let Some(moves) = &mut views.moves else { return Ok(()) };
        let family = statement.follower_bits(catalog);
        if family & moves.written == 0 {
            return Ok(());
        }
        if !moves.is_current {
            moves.moved |= Box::pin(router.changes_after(&moves.mark)).await?.moved;
            moves.is_current = true;
        }
        match family & moves.moved {
            0 => Ok(()),
            _ => Err(rolled_back(
                "rows that the transaction has written may have moved to another shard since its snapshot",
            )),
        }
    }
}
