//! What all web pages share: escaping and the style sheet.

mod markup;

pub use markup::{Html, ToHtml, escape, html};

/// What pages look like.
pub const STYLE: &str = include_str!("style.css");
