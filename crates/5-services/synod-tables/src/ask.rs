//! Everything that can be asked about tables, as one type: so it travels, and so it is judged.

use synod_base::wire;
use synod_request::rows::{Key, Page, Span, Txn, TxnResult};

use crate::catalog::SiteChange;
use crate::overview::Overview;
use crate::table::{Settings, Table};

/// A request. `Create`, `Split` and `Merge` are answered when they have begun, and then go on by themselves.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each is the method of `Tables` of its name")]
pub enum Ask {
    Txn { table: String, txn: Txn },
    Scan { table: String, span: Span, limit: u32 },
    Create { table: String, settings: Settings },
    Remove { table: String },
    Describe { table: String },
    Split { table: String, at: Key },
    Merge { table: String, at: Key },
    ChangeSite { node: String, change: SiteChange },
    Overview,
}

/// Its answer.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Reply {
    /// To whatever changes the catalog.
    Done,
    /// To `Txn`.
    Txn(TxnResult),
    /// To `Scan`.
    Page(Page),
    /// To `Describe`.
    Table(Table),
    /// To `Overview`.
    Overview(Overview),
}

impl Ask {
    /// Whether it may be sent again, whatever became of it.
    #[must_use]
    pub fn only_reads(&self) -> bool {
        match self {
            Ask::Txn { txn, .. } => txn.writes.is_empty(),
            Ask::Scan { .. } | Ask::Describe { .. } | Ask::Overview => true,
            _ => false,
        }
    }
}

wire!(enum Ask {
    0 => Txn { table, txn }, 1 => Scan { table, span, limit }, 2 => Create { table, settings },
    3 => Remove { table }, 4 => Describe { table }, 5 => Split { table, at },
    6 => Merge { table, at }, 7 => ChangeSite { node, change }, 8 => Overview,
});
wire!(enum Reply {
    0 => Done, 1 => Txn(result), 2 => Page(page), 3 => Table(table), 4 => Overview(overview),
});
