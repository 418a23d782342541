//! Command numbers, and `COM_STMT_EXECUTE`.

use std::collections::BTreeMap;

use crate::row::{is_set, put_binary, read_binary, set};
use crate::{Cell, ColumnType, Reader, SqlError};

/// The first byte of a request.
pub mod command {
    macro_rules! commands {
        ($($name:ident = $code:literal,)*) => {
            $(#[doc = concat!("`COM_", stringify!($name), "`.")] pub const $name: u8 = $code;)*
        };
    }

    commands! {
        QUIT = 0x01, INIT_DB = 0x02, QUERY = 0x03, FIELD_LIST = 0x04, STATISTICS = 0x09,
        PING = 0x0e, CHANGE_USER = 0x11, BINLOG_DUMP = 0x12, STMT_PREPARE = 0x16,
        STMT_EXECUTE = 0x17, STMT_SEND_LONG_DATA = 0x18, STMT_CLOSE = 0x19, STMT_RESET = 0x1a,
        SET_OPTION = 0x1b, STMT_FETCH = 0x1c, RESET_CONNECTION = 0x1f,
    }
}

/// The type that a client gave to a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParameterType {
    pub kind: ColumnType,
    pub is_unsigned: bool,
}

/// The value of a `?`, in the binary format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parameter<'a> {
    pub declared: ParameterType,
    pub value: Cell<'a>,
}

/// Reads and writes `COM_STMT_EXECUTE`.
#[derive(Debug)]
pub struct Execute;

impl Execute {
    /// The `count` parameters of a request. Clients may send the `types` only once, so the caller keeps
    /// them. `long_data` has the values that were sent ahead, by position.
    pub fn parameters<'a>(
        payload: &'a [u8],
        count: usize,
        types: &mut Vec<ParameterType>,
        long_data: &'a BTreeMap<usize, Vec<u8>>,
    ) -> Result<Vec<Parameter<'a>>, SqlError> {
        let mut reader = Reader(payload);
        reader.take(HEADER_SIZE)?;
        let nulls = reader.take(count.div_ceil(8))?;
        if count > 0 && reader.fixed(1)? != 0 {
            let declared = |pair: &[u8]| ParameterType {
                kind: ColumnType(pair[0]),
                is_unsigned: pair[1] >= 128,
            };
            *types = reader.take(2 * count)?.chunks(2).map(declared).collect();
        }
        if types.len() != count {
            return Err(SqlError::malformed());
        }
        let parameter = |(index, &declared): (usize, &ParameterType)| {
            let value = match long_data.get(&index) {
                Some(_) if declared.kind.fixed_size().is_some() => {
                    return Err(SqlError::malformed());
                }
                Some(value) => Some(&value[..]),
                None if is_set(nulls, index) || declared.kind == ColumnType::NULL => None,
                None => Some(read_binary(&mut reader, declared.kind)?),
            };
            Ok(Parameter { declared, value })
        };
        types.iter().enumerate().map(parameter).collect()
    }

    /// A request without a cursor.
    pub fn encode(statement_id: u32, parameters: &[Parameter<'_>]) -> Vec<u8> {
        let mut out = Vec::with_capacity(64);
        out.push(command::STMT_EXECUTE);
        out.extend(statement_id.to_le_bytes());
        out.extend([0, 1, 0, 0, 0]);
        if parameters.is_empty() {
            return out;
        }
        out.resize(HEADER_SIZE + parameters.len().div_ceil(8), 0);
        out.push(1);
        for Parameter { declared, .. } in parameters {
            out.extend([declared.kind.0, u8::from(declared.is_unsigned) << 7]);
        }
        for (index, Parameter { declared, value }) in parameters.iter().enumerate() {
            match value {
                Some(value) => put_binary(&mut out, declared.kind, value),
                None => set(&mut out[HEADER_SIZE..], index),
            }
        }
        out
    }
}

/// The command, statement ID, cursor flags and iteration count.
const HEADER_SIZE: usize = 10;
