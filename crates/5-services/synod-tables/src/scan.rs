//! [`Scan`]: selects rows by prefix or by typed bounds, in either direction.
//!
//! IDs sort by their number, so the keys in a range of text lie in up to 21 spans: one for the IDs of each
//! length, and one for the strings. The client reads them in turn. `router/scan.rs` reads one.

use std::cmp::Ordering;
use std::ops::{Bound, Range, RangeBounds};

use bytes::Bytes;
use synod_request::rows::{Key, MAX_PAGE_ROWS, MAX_TXN_STEPS, PAGE_BYTES, Page, Span};

use crate::ask::{Ask, Reply};
use crate::client::DynTables;
use crate::error::{TableError, ensure};

/// The rows for [`Tables::scan_rows`](crate::Tables::scan_rows). The default selects all, and each bound
/// narrows that. Whatever the bounds, IDs sort by their number and before all strings.
///
/// ```
/// use synod_tables::Scan;
///
/// let newest_orders = Scan::default().prefix("42/").reverse().limit(10);
/// let one_year = Scan::default().text_from("2026").text_to("2027");
/// let first_users = Scan::default().ids(1..=1000);
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Scan {
    span: Span,
    /// The bounds of `span` were given as text without a type.
    is_untyped: bool,
    text_from: Vec<u8>,
    text_to: Option<Vec<u8>>,
    order: Order,
    cursor: Option<Key>,
    limit: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Order {
    #[default]
    Ascending,
    Descending,
}

impl Scan {
    /// Only the keys that start with this text. An ID counts as its decimal digits.
    #[must_use]
    pub fn prefix(mut self, prefix: &str) -> Self {
        self.text_to = self.text_to.into_iter().chain(end_of_prefix(prefix)).min();
        self.text_from(prefix)
    }

    /// Only the keys whose text is this or greater, compared by bytes.
    #[must_use]
    pub fn text_from(mut self, from: &str) -> Self {
        self.text_from = self.text_from.max(from.into());
        self
    }

    /// Only the keys whose text is less than this, compared by bytes.
    #[must_use]
    pub fn text_to(mut self, to: &str) -> Self {
        self.text_to = self.text_to.into_iter().chain([Vec::from(to)]).min();
        self
    }

    /// Only these IDs, and no strings.
    #[must_use]
    pub fn ids(mut self, ids: impl RangeBounds<u64>) -> Self {
        let from = match ids.start_bound() {
            Bound::Included(id) => u128::from(*id),
            Bound::Excluded(id) => u128::from(*id) + 1,
            Bound::Unbounded => 0,
        };
        let to = match ids.end_bound() {
            Bound::Included(id) => u128::from(*id) + 1,
            Bound::Excluded(id) => u128::from(*id),
            Bound::Unbounded => ID_COUNT,
        };
        self.span = self.span.intersect(&id_span(from..to));
        self
    }

    /// From the last key to the first. It needs a finished upgrade to 0.4.0.
    #[must_use]
    pub fn reverse(self) -> Self {
        Scan { order: Order::Descending, ..self }
    }

    /// The most rows of a page, by default [`MAX_PAGE_ROWS`]. A page may have fewer and not be the last.
    #[must_use]
    pub fn limit(self, rows: u32) -> Self {
        Scan { limit: Some(rows), ..self }
    }

    /// Continues at the [`Page::next`] of the same scan.
    #[must_use]
    pub fn cursor(self, next: impl Into<Key>) -> Self {
        Scan { cursor: Some(next.into()), ..self }
    }

    /// Takes the bounds and their type as HTTP and the command line do. Empty texts count as absent.
    #[doc(hidden)]
    pub fn with_bounds(kind: &str, from: &str, to: &str) -> Result<Self, TableError> {
        let [from, to] = [from, to].map(|bound| Some(bound).filter(|text| !text.is_empty()));
        let span = Span { from: from.map(Key::from).unwrap_or_default(), to: to.map(Key::from) };
        match kind {
            "" => Ok(Scan { span, is_untyped: true, ..Scan::default() }),
            "id" => {
                for bound in from.into_iter().chain(to) {
                    let is_id = Key::from(bound).id().is_some();
                    ensure(is_id, || format!("the bound {bound:?} is not a numeric ID"))?;
                }
                Ok(Scan { span, ..Scan::default() }.ids(..))
            }
            "text" => {
                let scan = Scan::default().text_from(from.unwrap_or_default());
                Ok(to.into_iter().fold(scan, Scan::text_to))
            }
            _ => Err(TableError::Invalid("`bounds` must be `id` or `text`".into())),
        }
    }

    pub(crate) async fn run(
        &self,
        tables: &dyn DynTables,
        table: &str,
    ) -> Result<Page, TableError> {
        let mut spans = self.spans();
        if let [first, .., last, _strings] = &spans[..] {
            let ids = Span { from: first.from.clone(), to: last.to.clone() };
            if !has_rows(tables, table, ids).await? {
                spans = Vec::from_iter(spans.pop());
            }
        }
        if self.order == Order::Descending {
            spans.reverse();
        }
        let limit = self.limit.unwrap_or(MAX_PAGE_ROWS as u32);
        let (mut page, mut left) = (Page::default(), limit);
        for span in spans {
            let more = read(tables, self.order.ask(table, span, left)).await?;
            page.rows.extend(more.rows);
            page.next = more.next;
            let is_full = self.order.trim(&mut page, limit as usize);
            if page.next.is_some() {
                break;
            }
            // After a full page, one further row shows where the next begins.
            left = if is_full { 1 } else { limit - page.rows.len() as u32 };
        }
        let has_ids = page.rows.iter().any(|(key, _)| key.id().is_some());
        if self.is_untyped && self.cursor.is_none() && !has_ids {
            self.check_untyped_bounds(tables, table).await?;
        }
        Ok(page)
    }

    /// Reads pages up to the limit, for a transaction that gets a condition for each row.
    pub(crate) async fn read_all(
        &self,
        tables: &dyn DynTables,
        table: &str,
    ) -> Result<Vec<(Key, Bytes)>, TableError> {
        let wanted = self.limit.map_or(usize::MAX, |rows| rows as usize).min(MAX_TXN_STEPS);
        let (mut rows, mut next) = (Vec::new(), Some(self.clone()));
        while let Some(scan) = next.take().filter(|_| rows.len() < wanted) {
            let scan = scan.limit((wanted - rows.len()).min(MAX_PAGE_ROWS) as u32);
            let page = scan.run(tables, table).await?;
            rows.extend(page.rows);
            next = page.next.map(|key| scan.cursor(key));
        }
        ensure(rows.len() < MAX_TXN_STEPS, || {
            format!("a scan in a transaction must find fewer than {MAX_TXN_STEPS} rows")
        })?;
        Ok(rows)
    }

    /// The spans that it has passed when it has found these keys, which are in ascending order.
    pub(crate) fn passed_spans(&self, keys: &[Key]) -> Vec<Span> {
        let passed = match (self.order, keys.first().zip(keys.last())) {
            _ if self.limit.is_none_or(|rows| keys.len() < rows as usize) => Span::default(),
            (_, None) => return Vec::new(),
            (Order::Descending, Some((first, _))) => Span { from: first.clone(), to: None },
            (Order::Ascending, Some((_, last))) => {
                Span::new(Key::default(), Key::from_stored(&[&last.stored()[..], &[0]].concat()))
            }
        };
        let spans = self.spans().into_iter().map(|span| span.intersect(&passed));
        spans.filter(|span| !span.is_empty()).collect()
    }

    /// In ascending order. The last may be empty, so that every scan checks its table and limit.
    fn spans(&self) -> Vec<Span> {
        let wanted = match &self.cursor {
            Some(cursor) => self.order.split(&self.span, cursor).1,
            None => self.span.clone(),
        };
        let (from, to) = (&self.text_from[..], self.text_to.as_deref());
        if from.is_empty() && to.is_none() {
            return vec![wanted];
        }
        let ids = (1..=MAX_ID_DIGITS).map(|digits| {
            let lowest = if digits == 1 { 0 } else { 10_u128.pow(digits - 1) };
            let end = 10_u128.pow(digits).min(ID_COUNT);
            let end = to.map_or(end, |to| first_id_from(to, lowest..end));
            id_span(first_id_from(from, lowest..end)..end).intersect(&wanted)
        });
        let strings = Span { from: Key::text_bound(from), to: to.map(Key::text_bound) };
        ids.filter(|span| !span.is_empty()).chain([strings.intersect(&wanted)]).collect()
    }

    /// An untyped bound of digits is an ID, as in released versions. That is refused if it selects no ID,
    /// and other strings than the text would.
    async fn check_untyped_bounds(
        &self,
        tables: &dyn DynTables,
        table: &str,
    ) -> Result<(), TableError> {
        let as_text = |key: &Key| Key::text_bound(key.to_string().as_bytes());
        let (from, digits) = (&self.span.from, Key::text_bound(b"0"));
        let (bound, differing) = match &self.span.to {
            Some(to) if to.id().is_some() => {
                (to, Span::new(as_text(from).max(digits), as_text(to)))
            }
            _ if from.id().is_some() => (from, Span::new(digits, as_text(from))),
            _ => return Ok(()),
        };
        let is_clear = !has_rows(tables, table, differing).await?
            || has_rows(tables, table, self.span.intersect(&id_span(0..ID_COUNT))).await?;
        ensure(is_clear, || {
            format!(
                "the bound {bound} selects different rows of table {table} as an ID and as text: \
                 set the option `bounds` to `text` or `id`, or scan by prefix"
            )
        })
    }
}

impl Order {
    pub fn compare(self, one: &Key, other: &Key) -> Ordering {
        if self == Order::Ascending { one.cmp(other) } else { other.cmp(one) }
    }

    /// The part of a span that a scan has passed at a page's `next`, and the rest.
    pub fn split(self, span: &Span, next: &Key) -> (Span, Span) {
        let below = span.intersect(&Span::new(Key::default(), next.clone()));
        let above = span.intersect(&Span { from: next.clone(), to: None });
        if self == Order::Ascending { (below, above) } else { (above, below) }
    }

    /// Truncates a page to its limits and returns whether it is full.
    pub fn trim(self, page: &mut Page, max_rows: usize) -> bool {
        let mut bytes = 0;
        let last = page.rows.iter().enumerate().position(|(number, (key, value))| {
            bytes += key.stored().len() + value.len();
            number + 1 == max_rows || bytes >= PAGE_BYTES
        });
        if let Some(last) = last.filter(|last| last + 1 < page.rows.len()) {
            page.next = Some(page.rows[last + usize::from(self == Order::Ascending)].0.clone());
            page.rows.truncate(last + 1);
        }
        last.is_some()
    }

    fn ask(self, table: &str, span: Span, limit: u32) -> Ask {
        match self {
            Order::Ascending => Ask::Scan { table: table.into(), span, limit },
            Order::Descending => Ask::ScanReverse { table: table.into(), span, limit },
        }
    }
}

async fn read(tables: &dyn DynTables, ask: Ask) -> Result<Page, TableError> {
    match tables.ask_boxed(ask).await? {
        Reply::Page(page) => Ok(page),
        _ => Err(TableError::unexpected()),
    }
}

async fn has_rows(tables: &dyn DynTables, table: &str, mut span: Span) -> Result<bool, TableError> {
    loop {
        let page = read(tables, Order::Ascending.ask(table, span.clone(), 1)).await?;
        match page.next {
            Some(next) if page.rows.is_empty() => span.from = next,
            _ => return Ok(!page.rows.is_empty()),
        }
    }
}

/// The first bytes after all that start with it. No byte of UTF-8 is 255.
pub(crate) fn end_of_prefix(prefix: &str) -> Option<Vec<u8>> {
    let mut end = Vec::from(prefix);
    *end.last_mut()? += 1;
    Some(end)
}

/// Among IDs of one length, the first whose digits are not less than the text, or else their end.
fn first_id_from(text: &[u8], mut ids: Range<u128>) -> u128 {
    if text.first().is_some_and(|first| *first > b'9') {
        return ids.end;
    }
    while !ids.is_empty() {
        let middle = ids.start.midpoint(ids.end);
        match middle.to_string().as_bytes() < text {
            true => ids.start = middle + 1,
            false => ids.end = middle,
        }
    }
    ids.end
}

fn id_span(ids: Range<u128>) -> Span {
    let key = |id: u128| u64::try_from(id).map_or_else(|_| Key::text_bound(b""), Key::from);
    Span::new(key(ids.start), key(ids.end))
}

const ID_COUNT: u128 = 1 << 64;
const MAX_ID_DIGITS: u32 = 20;
pub(crate) const MAX_SPANS: usize = MAX_ID_DIGITS as usize + 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_and_text_bounds_select_keys_as_they_are_written() {
        let all = "0 4 9 10 42 43 420 2026 20260301 18446744073709551615 18446744073709551616 \
            +1 042 42/ 42/7 2026-03 2026~ a é";
        let selects = |scan: &Scan, key: &str| {
            scan.spans().iter().filter(|span| span.contains(&key.into())).count() == 1
        };
        for bound in all.split(' ').chain([""]) {
            let scan = Scan::default;
            for key in all.split(' ') {
                let found = [scan().prefix(bound), scan().text_from(bound), scan().text_to(bound)];
                let expected = [key.starts_with(bound), key >= bound, key < bound];
                assert_eq!(found.map(|scan| selects(&scan, key)), expected, "{key} and {bound}");
            }
        }
        let ids = Scan::default().ids(10..=u64::MAX);
        let found = ["9", "10", "18446744073709551615", "+1"].map(|key| selects(&ids, key));
        assert_eq!(found, [false, true, true, false]);
    }
}
