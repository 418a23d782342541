//! In-order traversal of a tree. Key order, page count and depth are checked, so it terminates on any
//! input.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use super::database::{Bucket, Database, DatabaseError, Page, Root};
use super::page::{PageId, PageKind, u64_at};

/// A visitor's result: continue, stop or fail.
pub type Step<E> = Result<ControlFlow<()>, E>;

/// Called with each key of a bucket and its value.
pub type Visit<'a, E> = dyn FnMut(&[u8], &[u8]) -> Step<E> + 'a;

/// Like [`Visit`], with a flag that the value is a bucket.
type VisitAny<'a, E> = dyn FnMut(&[u8], bool, &[u8]) -> Step<E> + 'a;

/// Deeper than any tree with at least two children per branch.
const MAX_DEPTH: usize = 64;

impl Database<'_> {
    /// All buckets, by their names.
    pub fn buckets(&self) -> Result<BTreeMap<Vec<u8>, Bucket>, DatabaseError> {
        let mut buckets = BTreeMap::new();
        self.walk(&self.buckets_root(), &mut |key, is_bucket, value| {
            let page = self.buckets_root().page_number();
            if !is_bucket || value.len() < 16 || buckets.len() == MAX_BUCKETS {
                return Err(DatabaseError::Page { page, why: "has an invalid bucket entry" });
            }
            let root = match u64_at(value, 0) {
                0 => Root::Inline(value[16..].to_vec()),
                page => Root::Page(PageId(page)),
            };
            buckets.insert(key.to_vec(), Bucket(root));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(buckets)
    }

    /// Calls `visit` for each key and value in order, until it breaks or fails.
    pub fn visit<E: From<DatabaseError>>(
        &self,
        bucket: &Bucket,
        visit: &mut Visit<'_, E>,
    ) -> Result<(), E> {
        self.walk(bucket, &mut |key, is_bucket, value| {
            if is_bucket {
                let page = bucket.page_number();
                return Err(
                    DatabaseError::Page { page, why: "has an unexpected nested bucket" }.into()
                );
            }
            visit(key, value)
        })
    }

    fn walk<E: From<DatabaseError>>(
        &self,
        bucket: &Bucket,
        visit: &mut VisitAny<'_, E>,
    ) -> Result<(), E> {
        let root = match &bucket.0 {
            Root::Page(id) => self.page(*id)?,
            Root::Inline(bytes) => Page::new(PageId(0), bytes.clone())?,
        };
        let mut pages_left = self.page_count();
        let mut last_key: Option<Vec<u8>> = None;
        // Each page with the number of its next element.
        let mut path = vec![(root, 0)];
        while let Some((page, next)) = path.last_mut() {
            let corrupt = |why| DatabaseError::Page { page: page.id.0, why };
            if *next == page.count {
                path.pop();
                continue;
            }
            *next += 1;
            if page.kind == PageKind::Branch {
                let (_, below) = page.branch(*next - 1)?;
                pages_left =
                    pages_left.checked_sub(1).ok_or_else(|| corrupt("is part of a cycle"))?;
                if path.len() == MAX_DEPTH {
                    return Err(DatabaseError::Page {
                        page: below.0,
                        why: "exceeds the maximum tree depth",
                    }
                    .into());
                }
                path.push((self.page(below)?, 0));
                continue;
            }
            let (key, is_bucket, value) = page.leaf(*next - 1)?;
            match &mut last_key {
                Some(last) if **last >= *key => {
                    return Err(corrupt("has keys that are out of order").into());
                }
                Some(last) => {
                    last.clear();
                    last.extend_from_slice(key);
                }
                None => last_key = Some(key.to_vec()),
            }
            if visit(key, is_bucket, value)?.is_break() {
                return Ok(());
            }
        }
        Ok(())
    }
}

impl Bucket {
    fn page_number(&self) -> u64 {
        match &self.0 {
            Root::Page(id) => id.0,
            Root::Inline(_) => 0,
        }
    }
}

/// etcd has ten.
const MAX_BUCKETS: usize = 1000;
