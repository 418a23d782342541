//! Routes the scan of one span to its partitions, and merges their pages.

use std::time::Duration;

use futures_util::future::try_join_all;
use synod_base::{FormatVersion, GroupId};
use synod_request::rows::{Answer, Key, MAX_KEY_BYTES, MAX_PAGE_ROWS, Page, Query, Span};

use super::rows::DEADLINES;
use super::{RetryContext, Router};
use crate::ask::Reply;
use crate::error::{TableError, ensure};
use crate::scan::{Order, end_of_prefix};
use crate::table::{Scheme, Table};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ScanKind {
    Forward,
    Reverse,
    WithDeadlines,
}

impl ScanKind {
    fn order(self) -> Order {
        if self == ScanKind::Reverse { Order::Descending } else { Order::Ascending }
    }

    fn query(self, span: Span, limit: u32) -> Query {
        match self {
            ScanKind::Forward => Query::Scan { span, limit },
            ScanKind::Reverse => Query::ScanReverse { span, limit },
            ScanKind::WithDeadlines => Query::ScanWithDeadlines { span, limit },
        }
    }
}

impl Router {
    pub(super) async fn scan_span(
        &self,
        table: &str,
        span: Span,
        limit: u32,
        kind: ScanKind,
    ) -> Result<Reply, TableError> {
        Box::pin(self.retry_context(table).scan(span, limit, kind)).await.map(Reply::Page)
    }
}

impl RetryContext<'_> {
    pub(super) async fn scan(
        self,
        mut span: Span,
        limit: u32,
        kind: ScanKind,
    ) -> Result<Page, TableError> {
        let order = kind.order();
        let max_rows = check_limit(limit)?;
        check_span(&span)?;
        match kind {
            ScanKind::Forward => {}
            ScanKind::Reverse => {
                self.router.require_format(FormatVersion::V5, "reverse scans").await?
            }
            ScanKind::WithDeadlines => {
                self.router.require_format(FormatVersion::V6, DEADLINES).await?
            }
        }
        let mut page = Page::default();
        loop {
            let table = self.table().await?;
            if span.is_empty() {
                return Ok(Page { next: None, ..page });
            }
            let groups = first_groups(&table, &span, order)?;
            let (left, query) =
                (max_rows - page.rows.len(), |_, span, limit| kind.query(span, limit));
            match self.merge_pages(&groups, span.clone(), left, order, &query).await? {
                Answer::Page(more) => {
                    page.rows.extend(more.rows);
                    page.next = more.next;
                    let has_enough = order.trim(&mut page, max_rows)
                        || self.started_at.elapsed() > MAX_SCAN_TIME;
                    match &page.next {
                        Some(next) if !has_enough => span = order.split(&span, next).1,
                        _ => return Ok(page),
                    }
                }
                other => self.prepare_retry(other).await?,
            }
        }
    }

    /// The first rows of these partitions together, up to the first key at which one of them has stopped.
    /// `query` makes the request to one of them, for a span and a limit.
    pub(super) async fn merge_pages(
        self,
        groups: &[GroupId],
        mut span: Span,
        max_rows: usize,
        order: Order,
        query: &(dyn Fn(GroupId, Span, u32) -> Query + Sync),
    ) -> Result<Answer, TableError> {
        let limit = max_rows.min(2 * max_rows / groups.len() + 8) as u32;
        let mut page = Page::default();
        for some in groups.chunks(MAX_CONCURRENT_SCANS) {
            let ask = |group| {
                let query = query(group, span.clone(), limit);
                async move { self.read_in_line(group, &query).await }
            };
            let asked: Vec<_> = some.iter().copied().map(ask).collect();
            for answer in try_join_all(asked).await? {
                let Answer::Page(more) = answer else { return Ok(answer) };
                page.rows.extend(more.rows);
                page.next =
                    page.next.into_iter().chain(more.next).min_by(|a, b| order.compare(a, b));
            }
            page.rows.sort_by(|a, b| order.compare(&a.0, &b.0));
            if let Some(next) = &page.next {
                span = order.split(&span, next).0;
                page.rows.retain(|(key, _)| span.contains(key));
            }
            order.trim(&mut page, max_rows);
            if let Some(next) = &page.next {
                span = order.split(&span, next).0;
            }
        }
        Ok(Answer::Page(page))
    }
}

/// The partitions that may have the first rows of a span.
fn first_groups(table: &Table, span: &Span, order: Order) -> Result<Vec<GroupId>, TableError> {
    let all = &table.partitions[..];
    let only = match table.settings.scheme {
        Scheme::Range(_) if order == Order::Ascending => Some(table.range_of(&span.from)),
        Scheme::Range(_) => all.iter().rposition(|own| span.to.iter().all(|to| own.from < *to)),
        Scheme::Hash(_) if has_one_tag(span) => Some(table.locate(&span.from)?),
        Scheme::Hash(_) | Scheme::Modulo(_) => None,
        Scheme::Slots(_) => return Err(TableError::no_rows()),
    };
    Ok(only.map_or(all, |index| &all[index..=index]).iter().map(|own| own.group).collect())
}

/// The index of each partition that can have rows of a span, with its share of the span.
pub(super) fn partitions_of(table: &Table, span: &Span) -> Result<Vec<(usize, Span)>, TableError> {
    let all = 0..table.partitions.len();
    let mut shares = match table.settings.scheme {
        Scheme::Range(_) => all.map(|index| (index, span.intersect(&table.span(index)))).collect(),
        Scheme::Hash(_) if has_one_tag(span) => vec![(table.locate(&span.from)?, span.clone())],
        Scheme::Hash(_) | Scheme::Modulo(_) => all.map(|index| (index, span.clone())).collect(),
        Scheme::Slots(_) => return Err(TableError::no_rows()),
    };
    shares.retain(|(_, share)| !share.is_empty());
    Ok(shares)
}

/// Whether all its keys start with the same text up to the end of a hash tag.
fn has_one_tag(span: &Span) -> bool {
    let from = span.from.text().unwrap_or_default();
    let tag = from.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
    let end = tag
        .filter(|(tag, _)| !tag.is_empty())
        .and_then(|(_, rest)| end_of_prefix(from.strip_suffix(rest)?));
    span.to.as_ref().zip(end).is_some_and(|(to, end)| *to <= Key::text_bound(&end))
}

pub(super) fn check_limit(limit: u32) -> Result<usize, TableError> {
    let is_valid = (1..=MAX_PAGE_ROWS).contains(&(limit as usize));
    ensure(is_valid, || format!("the page size must be 1 to {MAX_PAGE_ROWS} rows"))?;
    Ok(limit as usize)
}

pub(super) fn check_span(span: &Span) -> Result<(), TableError> {
    let is_short =
        span.to.iter().chain([&span.from]).all(|key| key.stored().len() <= 1 + MAX_KEY_BYTES);
    ensure(is_short, || format!("the key exceeds the limit of {MAX_KEY_BYTES} bytes"))
}

pub(super) const MAX_CONCURRENT_SCANS: usize = 16;
/// After this time a scan returns a partial page.
const MAX_SCAN_TIME: Duration = Duration::from_secs(1);
