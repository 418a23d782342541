//! What all pages for people share: how text becomes markup, the menu, and the look.

mod markup;
mod section;

pub(crate) use markup::{Html, ToHtml, escape, html};
pub(crate) use section::Section;

/// What pages look like.
pub(crate) const STYLE: &str = include_str!("style.css");
