//! The data types of merging keys, which replicate between sites (`docs/formats/sites.md`).
//!
//! Commands run on these keys as on any other, and also report a [`Write`]. `db::merging` records it in the
//! key's [`Element`]s, `leader::sites` exchanges them, and `commands::merging` makes merged ones visible.

mod deadline;
mod element;
mod encoding;
pub(crate) mod index;
mod site;
mod staging;
mod tombstones;
mod write;

pub(crate) use deadline::{WRITTEN_AT, deadline_in};
pub(crate) use element::{Element, WriteId};
pub(crate) use encoding::{decode_elements, encode_elements};
pub(crate) use site::{Link, Site, SiteConfig};
pub(crate) use staging::{Budget, KeyMerge, Staging};
pub(crate) use tombstones::OpenTombstones;
pub(crate) use write::{Amount, Member, Write};
