//! The files of one directory. Their contents are never shown: a name links to a download from the HTTP API.

use std::sync::Arc;

use synod_base::readable::size;
use synod_console::data::stored_in;
use synod_console::widgets::{
    ROWS, actions, card, code, input, link, next_page, offer, search, table, text, when,
};
use synod_console::{Link, Page, PageError, PageRequest, Section, Summary};
use synod_files::{Files, List, PERMISSION_PREFIX, check_prefix};
use synod_net::html;
use synod_net::html::Html;
use synod_state::kv::KeyRange;
use synod_tables::{FILE_CHUNKS_TABLE, FILE_INDEX_TABLE};

use crate::bucket_findings;
use crate::http::{status_of, url_of};
use crate::server::FilesServer;

const PATH: &str = "/console/files";

pub(crate) fn section(server: Arc<FilesServer>) -> Section {
    let page = async move |request: &PageRequest| list(request, &server).await;
    Section::new("Files", PATH, page).position(80).summary(summary).for_all_users()
}

async fn summary(request: &PageRequest) -> Result<Option<Summary>, PageError> {
    let Some((_, index_bytes)) = stored_in(request, FILE_INDEX_TABLE).await? else {
        return Ok(None);
    };
    let (_, chunk_bytes) = stored_in(request, FILE_CHUNKS_TABLE).await?.unwrap_or_default();
    Ok(Some(Summary::new(size(index_bytes + chunk_bytes), "stored, before replication")))
}

async fn list(request: &PageRequest, server: &FilesServer) -> Result<Page, PageError> {
    let mut list = List::children(request.fields.text("directory"));
    (list.after, list.limit) = (request.fields.text("from").into(), ROWS as u32);
    let prefix = list.prefix.clone();
    check_prefix(&prefix).map_err(|error| PageError::invalid(error.to_string()))?;
    let mut body = search(Link::to(PATH), input("Directory", "directory", &prefix));
    if let Some(directory) = prefix.strip_suffix('/') {
        let parent = directory.rsplit_once('/').map_or("", |(parent, _)| parent);
        body += actions([offer(link_to(parent), "Parent directory")]);
    }
    if !request.may_read(KeyRange::prefix(format!("{PERMISSION_PREFIX}{prefix}"))) {
        return Err(PageError::denied().offering(body));
    }
    if !request.is_current {
        return Ok(Page::notice("Files", NO_LEADER));
    }
    let page = request.extension::<Files>()?.list(list).await;
    let page = page.map_err(|error| PageError::new(status_of(&error), error.to_string()))?;
    let findings =
        bucket_findings::collect(server, &prefix).await.map_err(PageError::unavailable)?;
    if !findings.is_empty() {
        let rows = findings.iter().map(|own| [text(&own.what), text(&own.advice)]);
        body +=
            card("Public access and expiry", table(["Finding", "Advice"], rows, Html::default()));
    }
    let name = |path: &str| code(&path[prefix.len()..]);
    let directories = page
        .directories
        .iter()
        .map(|path| [link(link_to(path), name(path)), Html::default(), Html::default()]);
    let files = page.files.iter().map(|file| {
        let download = html!("<a href='{}' download>{}</a>", url_of(&file.path), name(&file.path));
        [download, text(size(file.size_bytes)), text(when(file.modified_ms))]
    });
    let none = html!("No files found. Upload one with <code>synod files put</code>.");
    body += card("", table(["Name", "Size", "Modified"], directories.chain(files), none));
    body += next_page(link_to(&prefix), page.next);
    Ok(Page::new("Files", body))
}

fn link_to(directory: &str) -> Link {
    Link::to(PATH).with("directory", directory)
}

const NO_LEADER: &str = "Files cannot be listed while this node has no leader.";
