//! Topic IDs in the place of names.
//!
//! The newest versions of some requests identify topics by ID. They decode to the same structs as the older
//! versions, with the ID as a name that no topic can have. A response that repeats this name has the ID.

/// The name that stands for this ID in a [`ByTopic`](crate::messages::ByTopic).
#[must_use]
pub fn to_name(id: u128) -> String {
    format!("{PREFIX}{id:032x}")
}

/// `None` for an ordinary name.
#[must_use]
pub fn from_name(name: &str) -> Option<u128> {
    let digits = name.strip_prefix(PREFIX).filter(|digits| digits.len() == 32)?;
    u128::from_str_radix(digits, 16).ok()
}

const PREFIX: &str = "id:";
