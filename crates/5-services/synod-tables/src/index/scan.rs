//! [`IndexScan`]: selects rows by the fields of an index, and the cursor with which it continues.

use bytes::Bytes;
use serde_json::Value;
use synod_base::{Wire, wire};
use synod_request::rows::{IndexDefinition, Key, MAX_PAGE_ROWS, Page, Span};
use xxhash_rust::xxh3::xxh3_64;

use crate::error::{TableError, ensure};
use crate::scan::{Order, end_of_prefix};

/// The rows for [`Tables::scan_index`](crate::Tables::scan_index). Each value is a string, a number, a
/// boolean or null.
///
/// ```
/// use synod_tables::IndexScan;
///
/// let all_of_ann = IndexScan::new("by-owner").equal("ann");
/// let her_latest = all_of_ann.clone().at_least(2026).reverse().limit(10);
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IndexScan {
    pub(crate) index: String,
    /// These three are JSON, so that no number is rounded on its way.
    equal: Vec<String>,
    from: Option<String>,
    to: Option<String>,
    prefix: String,
    is_reverse: bool,
    cursor: Option<String>,
    pub(crate) limit: u32,
}

/// Rows in the order of an index.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct IndexPage {
    pub rows: Vec<(Key, Bytes)>,
    /// For [`IndexScan::cursor`]; `None` at the end.
    pub next: Option<String>,
}

impl IndexScan {
    /// Selects all rows that this index has.
    #[must_use]
    pub fn new(index: &str) -> Self {
        IndexScan::of_json(index, Vec::new(), None, None)
    }

    /// Takes the values as JSON texts, as HTTP and the command line do.
    #[must_use]
    #[doc(hidden)]
    pub fn of_json(
        index: &str,
        equal: Vec<String>,
        from: Option<String>,
        to: Option<String>,
    ) -> Self {
        let (index, prefix, limit) = (index.into(), String::new(), MAX_PAGE_ROWS as u32);
        IndexScan { index, equal, from, to, prefix, is_reverse: false, cursor: None, limit }
    }

    /// The first call gives the value of the first field, the second that of the second, and so on.
    #[must_use]
    pub fn equal(mut self, value: impl Into<Value>) -> Self {
        self.equal.push(value.into().to_string());
        self
    }

    /// The lowest value of the field that follows the equal ones. Alone, it selects only values of its type.
    #[must_use]
    pub fn at_least(self, value: impl Into<Value>) -> Self {
        IndexScan { from: Some(value.into().to_string()), ..self }
    }

    /// Like [`at_least`](Self::at_least), for an exclusive upper bound.
    #[must_use]
    pub fn below(self, value: impl Into<Value>) -> Self {
        IndexScan { to: Some(value.into().to_string()), ..self }
    }

    /// Only the rows whose keys start with this text, which must not consist of digits. Only the partitions
    /// that can have them are asked.
    #[must_use]
    pub fn prefix(self, prefix: &str) -> Self {
        IndexScan { prefix: prefix.into(), ..self }
    }

    /// From the last row to the first.
    #[must_use]
    pub fn reverse(self) -> Self {
        IndexScan { is_reverse: true, ..self }
    }

    /// The most rows of a page, by default [`MAX_PAGE_ROWS`]. A page may have fewer and not be the last.
    #[must_use]
    pub fn limit(self, limit: u32) -> Self {
        IndexScan { limit, ..self }
    }

    /// Continues at the [`IndexPage::next`] of the same scan.
    #[must_use]
    pub fn cursor(self, next: impl Into<String>) -> Self {
        IndexScan { cursor: Some(next.into()), ..self }
    }

    pub(crate) fn order(&self) -> Order {
        if self.is_reverse { Order::Descending } else { Order::Ascending }
    }

    /// The keys that its rows may have.
    pub(crate) fn keys(&self) -> Result<Span, TableError> {
        let Some(end) = end_of_prefix(&self.prefix) else { return Ok(Span::default()) };
        // The IDs that start with some digits are not one span.
        ensure(!self.prefix.bytes().all(|byte| byte.is_ascii_digit()), || {
            "in a scan of an index, a prefix cannot consist of digits; add what follows them".into()
        })?;
        Ok(Span::new(Key::text_bound(self.prefix.as_bytes()), Key::text_bound(&end)))
    }

    /// The positions that it has yet to read.
    pub(crate) fn positions(&self, index: &IndexDefinition) -> Result<Span, TableError> {
        let all = index.select(&self.equal, self.from.as_deref(), self.to.as_deref());
        let all = all.map_err(TableError::Invalid)?;
        let Some(cursor) = &self.cursor else { return Ok(all) };
        let next =
            cursor.strip_prefix(&self.fingerprint(index)).and_then(from_hex).ok_or_else(|| {
                let why = "the cursor is of another scan, or of an earlier index with this name";
                TableError::Invalid(why.into())
            })?;
        Ok(self.order().split(&all, &Key::from_stored(&next)).1)
    }

    /// Takes a page that has positions in place of keys.
    pub(crate) fn page(&self, index: &IndexDefinition, found: Page) -> IndexPage {
        let rows = found.rows.into_iter().map(|(position, value)| (index.row_at(&position), value));
        let next = found.next.map(|position| {
            let digits = position.stored().iter().map(|byte| format!("{byte:02x}"));
            [self.fingerprint(index)].into_iter().chain(digits).collect()
        });
        IndexPage { rows: rows.collect(), next }
    }

    /// A cursor starts with it, because a position means something else in another index or direction.
    fn fingerprint(&self, index: &IndexDefinition) -> String {
        format!("{:016x}", xxh3_64(&(index.clone(), self.is_reverse).to_bytes()))
    }
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let byte = |start: usize| u8::from_str_radix(text.get(start..start + 2)?, 16).ok();
    (0..text.len()).step_by(2).map(byte).collect()
}

wire!(struct IndexScan { index, equal, from, to, prefix, is_reverse, cursor, limit });
wire!(struct IndexPage { rows, next });
