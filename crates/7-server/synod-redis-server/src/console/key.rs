//! One Redis key: the start of a string, or one page of a collection.

use bytes::Bytes;
use synod_base::readable::{count, size};
use synod_console::data::{excerpt, preview, value_card};
use synod_console::widgets::{ROWS, aside, card, code, facts, link, next_page, table, text};
use synod_console::{Page, PageError, PageRequest};
use synod_net::html;
use synod_net::html::Html;
use synod_resp::Reply;

use super::keys;
use super::viewer::{Viewer, bytes_of, items_of, not_found, scanned};

pub(super) const PATH: &str = "/console/redis/key";
pub(super) const DOWNLOAD: &str = "/console/redis/download";

/// A table of elements, and where the next page starts.
type Elements = (Html, Option<String>);

struct Collection<'a> {
    viewer: &'a Viewer,
    key: &'a Bytes,
    length: u64,
    page_length: u64,
}

pub(super) async fn show(request: &PageRequest) -> Result<Page, PageError> {
    let (viewer, key) = (&Viewer::of(request).await?, &request.fields.key("key")?);
    let metadata = viewer.metadata(key).await?.ok_or_else(not_found)?;
    let length = length(viewer, key, &metadata.kind).await?;
    let [kind, bytes, expires] = metadata.cells();
    let mut body = card(
        "",
        facts([
            ("Key", code(request.fields.text("key"))),
            ("Database", link(viewer.link(keys::PATH), viewer.db)),
            ("Type", kind),
            ("Length", text(count(length))),
            ("Size", bytes),
            ("Expires", expires),
        ]),
    );
    let page_length = (PAGE_BYTES / (metadata.size_bytes / length.max(1)).max(1)).min(ROWS as u64);
    if metadata.kind == "string" {
        let start = viewer.read("getrange", key, &["0", &STRING_BYTES.to_string()]).await?;
        body += value_card(
            whole_characters(bytes_of(&start)),
            viewer.link(DOWNLOAD).with_key("key", key),
        );
    } else if page_length == 0 {
        body += card("Elements", text(too_large(PAGE_BYTES)));
    } else {
        let collection = Collection { viewer, key, length, page_length };
        let from = request.fields.number::<u64>("from").map(Option::unwrap_or_default);
        let (elements, next) = match &*metadata.kind {
            "stream" => collection.by_id(request.fields.text("from")).await?,
            kind @ ("hash" | "set") => collection.by_cursor(kind == "hash", from?).await?,
            kind => collection.by_rank(kind == "zset", from?.min(length)).await?,
        };
        body += card("Elements", elements);
        body += next_page(viewer.link(PATH).with_key("key", key), next);
    }
    Ok(Page::new("Redis key", body))
}

pub(super) async fn download(request: &PageRequest) -> Result<Page, PageError> {
    let (viewer, key) = (Viewer::of(request).await?, request.fields.key("key")?);
    if viewer.metadata(&key).await?.ok_or_else(not_found)?.kind != "string" {
        return Err(PageError::invalid("Only a string can be downloaded."));
    } else if length(&viewer, &key, "string").await? > MAX_DOWNLOAD_BYTES {
        return Err(PageError::invalid(too_large(MAX_DOWNLOAD_BYTES)));
    }
    let Reply::Bulk(value) = viewer.read("get", &key, &[]).await? else { return Err(not_found()) };
    Ok(Page::Download(value))
}

/// Fails unless the user may run a command that shows the contents of this type.
async fn length(viewer: &Viewer, key: &Bytes, kind: &str) -> Result<u64, PageError> {
    let (command, readers): (_, &[_]) = match kind {
        "string" => ("strlen", &["get"]),
        "hash" => ("hlen", &["hgetall", "hscan"]),
        "set" => ("scard", &["smembers", "sscan"]),
        "zset" => ("zcard", &["zrange", "zscan"]),
        "list" => ("llen", &["lrange"]),
        _ => ("xlen", &["xrange", "xread"]),
    };
    viewer.require_any(readers, Some(&key[..]))?;
    Ok(viewer.number(command, key).await?.unwrap_or(0))
}

impl Collection<'_> {
    async fn by_cursor(&self, has_values: bool, cursor: u64) -> Result<Elements, PageError> {
        // Cursor 0 would return all of a small collection. This bit does not change the position.
        let cursor = cursor | 1 << synod_resp::slot::CURSOR_BITS;
        let arguments = [&*cursor.to_string(), "count", &self.page_length.to_string()];
        let command = if has_values { "hscan" } else { "sscan" };
        let reply = self.viewer.read(command, self.key, &arguments).await?;
        let (items, next) = scanned(&reply);
        let rows = match has_values {
            true => table(["Field", "Value"], pairs(items), NONE),
            false => table(["Member"], items.iter().map(|item| [cell(item)]), NONE),
        };
        Ok((rows, next.map(|next| next.to_string())))
    }

    async fn by_rank(&self, has_scores: bool, first: u64) -> Result<Elements, PageError> {
        let end = first + self.page_length;
        let (from, to) = (first.to_string(), (end - 1).to_string());
        let rows = if has_scores {
            let reply = self.viewer.read("zrange", self.key, &[&from, &to, "withscores"]).await?;
            table(["Member", "Score"], pairs(items_of(&reply)), NONE)
        } else {
            let reply = self.viewer.read("lrange", self.key, &[&from, &to]).await?;
            let rows =
                items_of(&reply).iter().zip(first..).map(|(item, index)| [text(index), cell(item)]);
            table(["Index", "Value"], rows, NONE)
        };
        Ok((rows, (end < self.length).then(|| end.to_string())))
    }

    async fn by_id(&self, from: &str) -> Result<Elements, PageError> {
        let from = if from.is_empty() { "0" } else { from };
        if !from.splitn(2, '-').all(|part| part.parse::<u64>().is_ok()) {
            return Err(PageError::invalid("The field “from” must be the ID of an entry."));
        }
        let arguments = [from, "+", "count", &(self.page_length + 1).to_string()];
        let reply = self.viewer.read("xrange", self.key, &arguments).await?;
        let mut entries = items_of(&reply).iter().filter_map(|entry| items_of(entry).first_chunk());
        let rows = entries
            .by_ref()
            .take(self.page_length as usize)
            .map(|[id, fields]| [cell(id), stream_fields(fields)]);
        let rows = table(["ID", "Fields"], rows, NONE);
        Ok((rows, entries.next().map(|[id, _]| String::from_utf8_lossy(bytes_of(id)).into())))
    }
}

fn stream_fields(fields: &Reply) -> Html {
    let (fields, _) = items_of(fields).as_chunks();
    let line = |[name, value]: &[Reply; 2]| {
        html!("<div>{}: {}</div>", preview(bytes_of(name)), cell(value))
    };
    let more =
        aside(format!("{} fields in all", count(fields.len() as u64))).only_if(fields.len() > ROWS);
    fields.iter().take(ROWS).map(line).chain([more]).collect()
}

fn pairs(items: &[Reply]) -> impl Iterator<Item = [Html; 2]> {
    items.as_chunks().0.iter().map(|[first, second]| [cell(first), cell(second)])
}

fn cell(item: &Reply) -> Html {
    excerpt(bytes_of(item), ELEMENT_BYTES)
}

/// Text that was cut inside a character would be shown as binary.
fn whole_characters(start: &[u8]) -> &[u8] {
    match str::from_utf8(start) {
        Err(cut) if start.len() > STRING_BYTES && cut.error_len().is_none() => {
            &start[..cut.valid_up_to()]
        }
        _ => start,
    }
}

fn too_large(limit_bytes: u64) -> String {
    format!("A value exceeds the console's limit of {}. Use a Redis client.", size(limit_bytes))
}

const NONE: &str = "No elements.";
/// More than a page shows, so that it says when a string goes on.
const STRING_BYTES: usize = 16 * 1024;
const ELEMENT_BYTES: usize = 2048;
/// About what is read of a collection for one page.
const PAGE_BYTES: u64 = 2 << 20;
const MAX_DOWNLOAD_BYTES: u64 = 32 << 20;
