//! Hash templates of Redis 8.10: hashes with the same field names store only their values.
//!
//! A file lists each template once, before the keys that refer to it by ID. A `DUMP` payload
//! carries the names itself.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;

use crate::decode::parse;
use crate::error::{RdbError, Result, ensure};
use crate::input::Input;
use crate::packed::MALFORMED;
use crate::{Field, listpack};

/// The field names of one template, in the order of the values.
pub type Names = Arc<[Bytes]>;

/// The templates that a file has defined so far.
#[derive(Default)]
pub struct Templates(BTreeMap<u64, Names>);

impl Templates {
    /// Reads one definition.
    pub fn define(&mut self, input: &mut Input<impl Read>) -> Result<()> {
        let id = input.number()?;
        self.0.insert(id, strings(input)?.into());
        input.take_defect()
    }

    pub fn get(&self, id: u64) -> Result<Names> {
        self.0.get(&id).cloned().ok_or(RdbError::Corrupt("a hash refers to an unknown template"))
    }

    /// Reads a listpack of a template ID and the values. Without `names`, the ID selects them.
    pub fn packed_fields(
        &self,
        names: Option<&Names>,
        input: &mut Input<impl Read>,
    ) -> Result<Vec<Field>> {
        let packed = input.string()?;
        let fields = listpack::items(packed, &mut input.budget).and_then(|items| {
            let (id, values) = items.split_first().ok_or(RdbError::Corrupt(MALFORMED))?;
            let names = names.cloned().map_or_else(|| self.get(parse(id)?), Ok)?;
            ensure(names.len() == values.len(), "a hash does not match its template")?;
            let field = |(name, value): (&Bytes, &Bytes)| {
                let name = input.budget.admit(name.clone())?;
                Ok(Field { name, value: value.clone(), expires_at: None })
            };
            names.iter().zip(values).map(field).collect()
        });
        input.defer(fields)
    }
}

/// Reads the names that a self-contained hash begins with.
pub fn own_names(input: &mut Input<impl Read>) -> Result<Names> {
    match input.number()? {
        0 => listpack::items(input.string()?, &mut input.budget).map(Names::from),
        1 => strings(input).map(Names::from),
        _ => Err(RdbError::Corrupt("a hash template has an unknown encoding")),
    }
}

fn strings(input: &mut Input<impl Read>) -> Result<Vec<Bytes>> {
    (0..input.number()?).map(|_| input.string()).collect()
}
