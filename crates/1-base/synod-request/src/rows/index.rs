//! Secondary indexes as a partition gets them. Since format 6.
//!
//! A row's *position* in an index is the encoded values of its fields, followed by its key. Positions sort as
//! the index does, so a [`Key`] carries one, and a [`Span`] a range of them. Every replica computes them
//! when it applies a write, which makes the rules in `index/` a stored format.

mod json;
#[cfg(test)]
mod tests;
mod value;

use synod_base::wire;

use super::{Key, Span};

/// The size of the number with which a partition starts the stored keys of one index.
pub const INDEX_NUMBER_BYTES: usize = 4;

/// What a user declares. The entries depend on nothing else, so an index needs no ID.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IndexDefinition {
    pub name: String,
    /// JSON Pointers, each starting with a slash.
    pub fields: Vec<String>,
}

/// All indexes of a table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct IndexSet {
    /// A set with a higher one replaces this one. It is 0 for a table that never had an index.
    pub version: u64,
    /// Sorted by name.
    pub indexes: Vec<IndexDefinition>,
}

/// Asks one partition for a page that has positions in place of keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IndexQuery {
    pub index: IndexDefinition,
    /// The keys of the wanted rows. The partition must serve all of them.
    pub rows: Span,
    pub positions: Span,
    /// The page's `next` is then the exclusive end of the rest.
    pub is_reverse: bool,
    pub limit: u32,
}

impl IndexDefinition {
    /// `None` if the row is not JSON, or its first field is missing, an object or an array. In a later field,
    /// those count as null.
    #[must_use]
    pub fn position(&self, row: &Key, document: &[u8]) -> Option<Key> {
        let document = str::from_utf8(document).ok()?;
        let mut position = Vec::with_capacity(64);
        for pointer in &self.fields {
            match json::scalar_at(document, pointer) {
                Some(scalar) => value::encode(scalar, &mut position),
                None if position.is_empty() => return None,
                None => value::encode(b"null", &mut position),
            };
        }
        position.extend_from_slice(row.stored());
        Some(Key::from_stored(&position))
    }

    /// The key of the row that has this position.
    #[must_use]
    pub fn row_at(&self, position: &Key) -> Key {
        let rest = self.fields.iter().try_fold(&position.stored()[..], |rest, _| value::skip(rest));
        Key::from_stored(rest.unwrap_or_default())
    }

    /// What a row adds to the size of its table through this index.
    #[must_use]
    pub fn entry_bytes(&self, row: &Key, document: &[u8]) -> usize {
        self.position(row, document).map_or(0, |found| INDEX_NUMBER_BYTES + found.stored().len())
    }

    /// The positions whose first fields are `equal`, and whose next field is in `from..to`. All values are
    /// JSON. A single bound selects only values of its own type. The error is for the user.
    pub fn select(
        &self,
        equal: &[String],
        from: Option<&str>,
        to: Option<&str>,
    ) -> Result<Span, String> {
        if equal.len() + usize::from(from.or(to).is_some()) > self.fields.len() {
            let (name, fields) = (&self.name, self.fields.join(" "));
            return Err(format!(
                "the scan has more conditions than index {name} has fields: {fields}"
            ));
        }
        let start = equal.iter().map(|text| encode_bound(text)).collect::<Result<Vec<_>, _>>()?;
        let start = start.concat();
        let (from, to) = (from.map(encode_bound).transpose()?, to.map(encode_bound).transpose()?);
        let (from, to) = match (from, to) {
            (Some(from), Some(to)) if (from[0] ^ to[0]) & value::TYPE_BITS != 0 => {
                return Err("the bounds of a scan of an index must have the same type; put a \
                            string of digits in quotes"
                    .into());
            }
            (Some(from), Some(to)) => (from, to),
            (Some(from), None) => {
                let end = vec![from[0] | !value::TYPE_BITS];
                (from, end)
            }
            (None, Some(to)) => (vec![to[0] & value::TYPE_BITS], to),
            // No value and no key starts with this byte.
            (None, None) => (Vec::new(), vec![u8::MAX]),
        };
        let position = |rest: &[u8]| Key::from_stored(&[&start[..], rest].concat());
        Ok(Span::new(position(&from), position(&to)))
    }
}

fn encode_bound(text: &str) -> Result<Vec<u8>, String> {
    let scalar = json::scalar_at(text, "").ok_or(
        "a value in a scan of an index must be JSON: a string in quotes, a number, true, false or null",
    )?;
    let mut encoded = Vec::new();
    match value::encode(scalar, &mut encoded) {
        true => Ok(encoded),
        false => Err(format!(
            "an index cannot find a string of more than {0} bytes, or a number with more than {0} digits \
             or an exponent beyond 32,000",
            value::MAX_TEXT_BYTES
        )),
    }
}

wire!(struct IndexDefinition { name, fields });
wire!(struct IndexSet { version, indexes });
wire!(struct IndexQuery { index, rows, positions, is_reverse, limit });
