//! The keys that match a pattern. Keys are stored by hash, so only each page is sorted.

use bytes::Bytes;
use futures_util::future::try_join_all;
use synod_base::readable::{count, counted, size};
use synod_base::teams;
use synod_console::data::{key_link, stored_in};
use synod_console::widgets::{ROWS, aside, card, input, next_page, search, select, table};
use synod_console::{Link, Page, PageError, PageRequest, Summary};
use synod_net::html::Html;
use synod_resp::limits::DATABASES;
use synod_tables::REDIS_TABLE;

use super::key;
use super::viewer::Viewer;

pub(super) const PATH: &str = "/console/redis";

pub(super) async fn summary(request: &PageRequest) -> Result<Option<Summary>, PageError> {
    let of_team = request.rights(&|known, who| known.team_of(who).map(teams::redis_table));
    let stored = stored_in(request, of_team.as_deref().unwrap_or(REDIS_TABLE)).await?;
    Ok(stored.map(|(keys, bytes)| {
        Summary::new(counted(keys as usize, "key"), format!("{} stored", size(bytes)))
    }))
}

pub(super) async fn list(request: &PageRequest) -> Result<Page, PageError> {
    let (viewer, pattern) = (Viewer::of(request).await?, request.fields.text("pattern"));
    if !request.is_current {
        return Ok(Page::notice(
            "Redis keys",
            "Keys cannot be listed while this node has no leader.",
        ));
    }
    let mut body = form(viewer.db, pattern);
    let found = find(&viewer, pattern, request.fields.number("from")?.unwrap_or(0)).await;
    let (names, next) = found.map_err(|error| error.offering(body.clone()))?;
    let all = try_join_all(names.iter().map(|name| viewer.metadata(name))).await?;
    let rows = names.iter().zip(all).filter_map(|(name, metadata)| {
        let [kind, size, expires] = metadata?.cells();
        Some([key_link(viewer.link(key::PATH), name), kind, size, expires])
    });
    body += card("", table(["Key", "Type", "Size", "Expires"], rows, "No keys found."));
    let limit = format!(
        "A page searches up to {} keys. The next one continues.",
        count(MAX_SEARCHED as u64)
    );
    body += aside(limit).only_if(next.is_some() && names.len() < ROWS);
    body += next_page(viewer.link(PATH).with("pattern", pattern), next);
    Ok(Page::new("Redis keys", body))
}

fn form(db: u32, pattern: &str) -> Html {
    let numbers = Vec::from_iter((0..DATABASES).map(|number| number.to_string()));
    let choices = Vec::from_iter(numbers.iter().map(|number| (&**number, &**number)));
    let inputs = [
        select("Database", "db", &choices, &db.to_string()),
        input("Key, or a pattern like cart:*", "pattern", pattern),
    ];
    search(Link::to(PATH), inputs.into_iter().collect())
}

/// One page of names, and the cursor of the next.
async fn find(
    viewer: &Viewer,
    pattern: &str,
    from: u64,
) -> Result<(Vec<Bytes>, Option<u64>), PageError> {
    let pattern = if pattern.is_empty() { "*" } else { pattern };
    if !pattern.contains(['*', '?', '[', '\\']) {
        return Ok((vec![pattern.to_owned().into()], None));
    }
    viewer.require_any(&["scan", "keys"], None)?;
    let (mut names, mut next, mut step, mut searched) = (Vec::new(), Some(from), ROWS, 0);
    while let Some(cursor) = next.filter(|_| names.len() < ROWS && searched < MAX_SEARCHED) {
        let (found, after) = viewer.scan(cursor, pattern, step).await?;
        let room = ROWS - names.len();
        // The end of a partition may come after a few keys, and must not use up the search.
        let is_end =
            after.is_none_or(|after| after.trailing_zeros() >= synod_resp::slot::CURSOR_BITS);
        searched += if is_end { ROWS } else { step };
        if found.len() > room && step > room {
            // A cursor cannot point into the middle of a reply, so a shorter step is taken instead.
            step = (step * room / found.len()).max(room);
        } else {
            names.extend(found);
            (next, step) = (after, (2 * step).min(MAX_STEP));
        }
    }
    names.sort();
    Ok((names, next))
}

const MAX_SEARCHED: usize = 100_000;
/// Keys per `SCAN`, during which a partition serves nobody else.
const MAX_STEP: usize = 2000;
