//! Former names of released items, kept so that existing programs compile.

use crate::LeasedTask;

/// The former name of [`LeasedTask`].
#[deprecated(note = "renamed to `LeasedTask`")]
pub type Taken = LeasedTask;
