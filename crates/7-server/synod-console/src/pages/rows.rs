//! The rows of a table. The router has all permissions, so every page starts with `readable_table`.

use axum::http::StatusCode;
use bytes::Bytes;
use synod_base::readable::size;
use synod_base::secret_tables::SECRET_TABLES;
use synod_state::kv::KeyRange;
use synod_tables::{Key, MAX_KEY_BYTES, REDIS_TABLE, Scan, TableError, Tables};

use super::row_list::RowList;
use crate::data::{key_link, value_card};
use crate::key_text::escape;
use crate::widgets::{ROWS, card, code, facts, hidden, input, link, next_page, search, text};
use crate::{Link, Page, PageError, PageRequest};

pub(crate) const PATH: &str = "/console/tables/rows";
pub(crate) const VIEW: &str = "/console/tables/row";
pub(crate) const DOWNLOAD: &str = "/console/tables/download";

pub(crate) async fn list(request: &PageRequest) -> Result<Page, PageError> {
    let name = readable_table(request)?;
    let prefix = key_in(request, "prefix")?.unwrap_or_default().to_string();
    let (mut rows, mut next) =
        (RowList::default(), Some(key_in(request, "from")?.unwrap_or_default()));
    for _ in 0..MAX_SCANS {
        let Some(from) = next.take_if(|_| rows.count() < ROWS) else { break };
        let scan = Scan::default().prefix(&prefix).cursor(from).limit((ROWS - rows.count()) as u32);
        let page = request.console.tables.scan_rows(name, &scan).await.map_err(page_error)?;
        for (key, value) in &page.rows {
            rows.push(
                key_link(Link::to(VIEW).with("name", name), key.to_string().as_bytes()),
                value,
            );
        }
        next = page.next;
    }
    let inputs = [
        hidden("name", name),
        input("Prefix", "prefix", request.fields.text("prefix")),
        input("From key", "from", request.fields.text("from")),
    ];
    let mut body = search(Link::to(PATH), inputs.into_iter().collect());
    body += card("", rows.into_table());
    let list = page_of(name).with("prefix", request.fields.text("prefix"));
    body += next_page(list, next.map(|key| escape(key.to_string().as_bytes())));
    Ok(Page::new(format!("Rows of {name}"), body))
}

pub(crate) async fn show(request: &PageRequest) -> Result<Page, PageError> {
    let value = value(request).await?;
    let [name, key] = ["name", "key"].map(|field| request.fields.text(field));
    let about = [
        ("Table", link(page_of(name), name)),
        ("Key", code(key)),
        ("Size", text(size(value.len() as u64))),
    ];
    let mut body = card("", facts(about));
    body += value_card(&value, Link::to(DOWNLOAD).with("name", name).with("key", key));
    Ok(Page::new("Row", body))
}

pub(crate) async fn download(request: &PageRequest) -> Result<Page, PageError> {
    value(request).await.map(Page::Download)
}

pub(super) fn page_of(table: &str) -> Link {
    Link::to(PATH).with("name", table)
}

/// Credentials are not shown even to root. Redis keys have their own permissions and pages.
pub(super) fn may_read(request: &PageRequest, table: &str) -> bool {
    !SECRET_TABLES.contains(&table)
        && table != REDIS_TABLE
        && !synod_tables::is_draft(table)
        && request.may_read(KeyRange::one(format!("synod/rows/{table}")))
}

fn readable_table(request: &PageRequest) -> Result<&str, PageError> {
    match request.fields.given("name")? {
        name if SECRET_TABLES.contains(&name) => Err(PageError::new(
            StatusCode::FORBIDDEN,
            "This table holds credentials, which the console never shows.",
        )),
        name if !may_read(request, name) => Err(PageError::denied()),
        _ if !request.is_current => Err(PageError::unavailable("this node has no leader")),
        name => Ok(name),
    }
}

async fn value(request: &PageRequest) -> Result<Bytes, PageError> {
    let name = readable_table(request)?;
    let key = key_in(request, "key")?.ok_or_else(|| PageError::invalid("The key is missing."))?;
    let value = request.console.tables.get_row(name, key).await.map_err(page_error)?;
    value.ok_or_else(|| PageError::absent("Row not found."))
}

fn key_in(request: &PageRequest, field: &str) -> Result<Option<Key>, PageError> {
    match str::from_utf8(&request.fields.key(field)?) {
        Ok("") => Ok(None),
        Ok(key) if key.len() <= MAX_KEY_BYTES => Ok(Some(key.into())),
        _ => Err(PageError::invalid(format!(
            "A row's key is at most {MAX_KEY_BYTES} bytes of UTF-8."
        ))),
    }
}

fn page_error(error: TableError) -> PageError {
    match error {
        TableError::Invalid(why) => PageError::invalid(why),
        other => other.into(),
    }
}

/// For one page. A scan ends early at the end of a partition, or after large rows.
const MAX_SCANS: usize = 16;
