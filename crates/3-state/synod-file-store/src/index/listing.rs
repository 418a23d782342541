//! Reads one page of a listing. A directory costs one seek, however many files it has.

use synod_request::files::{FileInfo, List, Page};
use synod_request::objects::{DRAFT_PREFIX, ListObjects, ObjectPage};
use synod_storage::engine::EngineError;

use super::objects::describe;
use crate::records::{Records, Section, end_of};

/// Leaves out markers. A cursor that ends with a slash is therefore a whole directory.
pub(super) fn page(records: &Records, list: &List) -> Result<Page, EngineError> {
    let List { prefix, after, is_recursive, limit } = list.clone();
    let from = if after.ends_with('/') { end_of(&after) } else { successor(&after) };
    let delimiter = if is_recursive { "" } else { "/" }.into();
    scan(records, &ListObjects { prefix, delimiter, after, limit }, from, |path| {
        !path.ends_with('/')
    })
}

pub(super) fn object_page(
    records: &Records,
    list: &ListObjects,
) -> Result<ObjectPage, EngineError> {
    if list.limit == 0 {
        return Ok(ObjectPage::default());
    }
    let Page { files, directories, next } = page_with_markers(records, list)?;
    let mut objects = Vec::new();
    for file in files {
        let mut object = describe(records, file)?;
        object.attributes.properties.clear();
        objects.push(object);
    }
    Ok(ObjectPage { objects, prefixes: directories, next })
}

pub(super) fn page_with_markers(
    records: &Records,
    list: &ListObjects,
) -> Result<Page, EngineError> {
    let from = common_prefix(list, &list.after).map_or_else(|| successor(&list.after), end_of);
    scan(records, list, from, |_| true)
}

fn scan(
    records: &Records,
    list: &ListObjects,
    from: Vec<u8>,
    is_shown: fn(&str) -> bool,
) -> Result<Page, EngineError> {
    let (mut page, mut last, end) = (Page::default(), list.after.clone(), end_of(&list.prefix));
    let mut seek = Some(from.max(list.prefix.clone().into_bytes()));
    let hides_drafts = !list.prefix.starts_with(DRAFT_PREFIX);
    while let Some(from) = seek.take() {
        records.scan(Section::Files, &from, Some(&end), |file: FileInfo| {
            match common_prefix(list, &file.path) {
                _ if hides_drafts && file.path.starts_with(DRAFT_PREFIX) => {
                    seek = Some(end_of(DRAFT_PREFIX));
                }
                None if !is_shown(&file.path) => {}
                _ if page.files.len() + page.directories.len() >= list.limit as usize => {
                    page.next = Some(last.clone());
                }
                Some(directory) => {
                    (last, seek) = (directory.into(), Some(end_of(directory)));
                    page.directories.push(last.clone());
                }
                None => {
                    last.clone_from(&file.path);
                    page.files.push(file);
                }
            }
            seek.is_none() && page.next.is_none()
        })?;
    }
    Ok(page)
}

/// The entry that stands for this path and its neighbors.
fn common_prefix<'a>(list: &ListObjects, path: &'a str) -> Option<&'a str> {
    let rest = path.strip_prefix(&list.prefix).filter(|_| !list.delimiter.is_empty())?;
    Some(&path[..list.prefix.len() + rest.find(&list.delimiter)? + list.delimiter.len()])
}

fn successor(path: &str) -> Vec<u8> {
    [path.as_bytes(), &[0]].concat()
}
