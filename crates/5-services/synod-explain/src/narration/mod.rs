//! Puts a trace into words, for both the terminal and the page.
//!
//! Statements about a run are computed from its trace. Only `rules` has fixed text, which describes the
//! protocols and names no node, term or entry.

mod commit;
mod messages;
mod rules;
mod step;
mod summary;
mod transition;
mod words;

pub(crate) use step::{Narration, narrate};
pub(crate) use summary::{conclusion, introduction, omissions, title};
pub(crate) use words::{Words, name, value};
