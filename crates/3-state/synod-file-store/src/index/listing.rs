//! Reads one page of a listing. A directory costs one seek, however many files it has.

use synod_request::files::{FileInfo, List, Page};
use synod_storage::engine::EngineError;

use crate::records::{Records, Section, end_of};

pub(super) fn page(records: &Records, list: &List) -> Result<Page, EngineError> {
    let (mut page, mut last, end) = (Page::default(), list.after.clone(), end_of(&list.prefix));
    let mut must_seek = true;
    while std::mem::take(&mut must_seek) {
        let from = successor(&last).max(list.prefix.clone().into_bytes());
        records.scan(Section::Files, &from, Some(&end), |file: FileInfo| {
            if page.files.len() + page.directories.len() >= list.limit as usize {
                page.next = Some(last.clone());
                return false;
            }
            match file.path[list.prefix.len()..].find('/').filter(|_| !list.is_recursive) {
                Some(slash) => {
                    (last, must_seek) = (file.path[..=list.prefix.len() + slash].to_owned(), true);
                    page.directories.push(last.clone());
                }
                None => {
                    last.clone_from(&file.path);
                    page.files.push(file);
                }
            }
            !must_seek
        })?;
    }
    Ok(page)
}

/// The first key after a file, or after everything in a directory.
fn successor(entry: &str) -> Vec<u8> {
    if entry.ends_with('/') { end_of(entry) } else { [entry.as_bytes(), &[0]].concat() }
}
