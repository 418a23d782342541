//! The layout of a trace as one HTML page that loads nothing else.
//!
//! Every step is in the markup, and `page.js` only selects which one is visible. The script and the style
//! are constants, so a user's value appears only as escaped text.

mod diagram;
mod document;
mod markup;
mod nodes;

pub use document::to_html;
