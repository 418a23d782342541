//! What all web pages share: escaping, the menu and the style sheet.

mod markup;
mod section;

pub use markup::{Html, ToHtml, escape};
pub use section::Section;

/// What pages look like.
pub const STYLE: &str = include_str!("style.css");
