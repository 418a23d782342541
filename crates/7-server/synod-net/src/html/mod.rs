//! What all pages for people share: how text becomes markup, the menu, and the look.

mod markup;
mod section;

pub use markup::{Html, ToHtml, escape};
pub use section::Section;

/// What pages look like.
pub const STYLE: &str = include_str!("style.css");
