//! [`Reply`]: what a command answers, and its bytes in both versions of the protocol.

use bytes::Bytes;

use crate::number;

/// The RESP version of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Protocol {
    /// Until `HELLO 3`.
    #[default]
    Resp2,
    /// With maps, sets, doubles and pushes.
    Resp3,
}

synod_base::wire!(enum Protocol { 2 => Resp2, 3 => Resp3 });

/// A reply in RESP3's types, some of which share an encoding in RESP2.
#[derive(Clone, PartialEq, Debug)]
pub enum Reply {
    Nil,
    /// None, where an array was due.
    NilArray,
    /// A line, such as `OK`.
    Status(Bytes),
    /// A line that begins with its code, such as `ERR`.
    Error(Bytes),
    Int(i64),
    Bulk(Bytes),
    /// A bulk in RESP2.
    Double(f64),
    /// 1 or 0 in RESP2.
    Bool(bool),
    /// Digits; a bulk in RESP2.
    BigNumber(Bytes),
    /// A format such as `txt`, and a text; a bulk in RESP2.
    Verbatim([u8; 3], Bytes),
    Array(Vec<Reply>),
    /// An array in RESP2.
    Set(Vec<Reply>),
    /// Out-of-band data; an array in RESP2.
    Push(Vec<Reply>),
    /// A flat array in RESP2.
    Map(Vec<(Reply, Reply)>),
}

/// The input is not a valid reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Malformed;

impl Reply {
    /// `+OK`.
    pub const OK: Reply = Reply::status("OK");

    /// A simple string.
    #[must_use]
    pub const fn status(words: &'static str) -> Self {
        Reply::Status(Bytes::from_static(words.as_bytes()))
    }

    /// An error whose first word is its code.
    pub fn error(words: impl Into<Bytes>) -> Self {
        Reply::Error(words.into())
    }

    /// A bulk string that copies its contents.
    pub fn bulk(bytes: impl AsRef<[u8]>) -> Self {
        Reply::Bulk(Bytes::copy_from_slice(bytes.as_ref()))
    }

    /// A verbatim string in the format `txt`.
    #[must_use]
    pub fn text(text: String) -> Self {
        Reply::Verbatim(*b"txt", text.into())
    }

    /// An array of values that convert to replies.
    pub fn array(items: impl IntoIterator<Item: Into<Reply>>) -> Self {
        Reply::Array(items.into_iter().map(Into::into).collect())
    }

    /// A map with these names.
    pub fn fields(fields: impl IntoIterator<Item = (&'static str, Reply)>) -> Self {
        Reply::Map(fields.into_iter().map(|(name, value)| (name.into(), value)).collect())
    }

    /// Members with their scores: flat in RESP2, two by two in RESP3.
    pub fn pairs(protocol: Protocol, pairs: impl IntoIterator<Item = (Reply, Reply)>) -> Self {
        let pairs = pairs.into_iter().map(<[Reply; 2]>::from);
        match protocol {
            Protocol::Resp2 => Reply::array(pairs.flatten()),
            Protocol::Resp3 => Reply::array(pairs.map(Reply::array)),
        }
    }

    /// Appends an array header.
    pub fn begin_array(length: usize, out: &mut Vec<u8>) {
        head(b'*', length, out);
    }

    /// Appends the encoded reply.
    pub fn encode(&self, protocol: Protocol, out: &mut Vec<u8>) {
        let is_resp3 = protocol == Protocol::Resp3;
        match self {
            Reply::Nil | Reply::NilArray if is_resp3 => out.extend_from_slice(b"_\r\n"),
            Reply::Nil => out.extend_from_slice(b"$-1\r\n"),
            Reply::NilArray => out.extend_from_slice(b"*-1\r\n"),
            Reply::Status(text) => line(b'+', text, out),
            Reply::Error(text) => line(b'-', text, out),
            Reply::Int(number) => head(b':', *number, out),
            Reply::Bool(flag) if is_resp3 => line(b'#', if *flag { b"t" } else { b"f" }, out),
            Reply::Bool(flag) => head(b':', u8::from(*flag), out),
            Reply::Double(n) if is_resp3 => line(b',', number::float_text(*n).as_bytes(), out),
            Reply::Double(n) => blob(b'$', number::float_text(*n).as_bytes(), out),
            Reply::BigNumber(digits) if is_resp3 => line(b'(', digits, out),
            Reply::Verbatim(format, text) if is_resp3 => {
                blob(b'=', &[&format[..], b":", text].concat(), out);
            }
            Reply::Bulk(bytes) | Reply::BigNumber(bytes) | Reply::Verbatim(_, bytes) => {
                blob(b'$', bytes, out);
            }
            Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
                let mark = match self {
                    Reply::Set(_) if is_resp3 => b'~',
                    Reply::Push(_) if is_resp3 => b'>',
                    _ => b'*',
                };
                head(mark, items.len(), out);
                items.iter().for_each(|item| item.encode(protocol, out));
            }
            Reply::Map(pairs) => {
                let (mark, each) = if is_resp3 { (b'%', 1) } else { (b'*', 2) };
                head(mark, each * pairs.len(), out);
                for (key, value) in pairs {
                    key.encode(protocol, out);
                    value.encode(protocol, out);
                }
            }
        }
    }

    /// The first reply in these bytes, and its length; `None` if more must come.
    pub fn decode(input: &[u8]) -> Result<Option<(Reply, usize)>, Malformed> {
        let mut rest = input;
        match read(&mut rest, MAX_DEPTH) {
            Ok(reply) => Ok(Some((reply, input.len() - rest.len()))),
            Err(None) => Ok(None),
            Err(Some(malformed)) => Err(malformed),
        }
    }
}

fn read(input: &mut &[u8], depth: usize) -> Result<Reply, Option<Malformed>> {
    let (first, rest) = input.split_at(memchr::memchr(b'\n', input).ok_or(None)? + 1);
    let ([mark, text @ .., b'\r', b'\n'], 1..) = (first, depth) else {
        return Err(Some(Malformed));
    };
    *input = rest;
    let length = number::int(text).and_then(|n| usize::try_from(n).ok()).ok_or(Malformed);
    let mut next = || read(input, depth - 1);
    Ok(match (mark, text) {
        (b'_', _) | (b'$', b"-1") => Reply::Nil,
        (b'*', b"-1") => Reply::NilArray,
        (b'+', _) => Reply::Status(Bytes::copy_from_slice(text)),
        (b'-', _) => Reply::Error(Bytes::copy_from_slice(text)),
        (b'(', _) => Reply::BigNumber(Bytes::copy_from_slice(text)),
        (b':', _) => Reply::Int(number::int(text).ok_or(Malformed)?),
        (b',', _) => Reply::Double(number::float(text).unwrap_or(f64::NAN)),
        (b'#', _) => Reply::Bool(text == b"t"),
        (b'*', _) => Reply::Array((0..length?).map(|_| next()).collect::<Result<_, _>>()?),
        (b'~', _) => Reply::Set((0..length?).map(|_| next()).collect::<Result<_, _>>()?),
        (b'>', _) => Reply::Push((0..length?).map(|_| next()).collect::<Result<_, _>>()?),
        (b'%', _) => {
            let pairs = (0..length?).map(|_| next().and_then(|key| Ok((key, next()?))));
            Reply::Map(pairs.collect::<Result<_, _>>()?)
        }
        (b'$' | b'=', _) => match (mark, input.split_off(..length? + 2).ok_or(None)?) {
            (b'$', [bytes @ .., b'\r', b'\n']) => Reply::bulk(bytes),
            (_, [a, b, c, b':', text @ .., b'\r', b'\n']) => {
                Reply::Verbatim([*a, *b, *c], Bytes::copy_from_slice(text))
            }
            _ => return Err(Some(Malformed)),
        },
        _ => return Err(Some(Malformed)),
    })
}

fn head(mark: u8, number: impl itoa::Integer, out: &mut Vec<u8>) {
    out.push(mark);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}

/// Errors quote user input, so line breaks are replaced.
fn line(mark: u8, text: &[u8], out: &mut Vec<u8>) {
    out.push(mark);
    out.extend(text.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }));
    out.extend_from_slice(b"\r\n");
}

pub(crate) fn blob(mark: u8, bytes: &[u8], out: &mut Vec<u8>) {
    out.reserve(bytes.len() + 16);
    head(mark, bytes.len(), out);
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

macro_rules! from {
    ($($name:ty: $convert:expr;)*) => {$(
        impl From<$name> for Reply {
            fn from(value: $name) -> Self {
                $convert(value)
            }
        }
    )*};
}

from! {
    i64: Reply::Int;
    u64: |number| Reply::Int(number as i64);
    u32: |number| Reply::Int(i64::from(number));
    usize: |number| Reply::Int(number as i64);
    bool: |flag| Reply::Int(i64::from(flag));
    f64: Reply::Double;
    Bytes: Reply::Bulk;
    Vec<u8>: |bytes| Reply::Bulk(Bytes::from(bytes));
    String: |text| Reply::Bulk(Bytes::from(text));
    &'static str: |text| Reply::Bulk(Bytes::from(text));
}

impl<T: Into<Reply>> From<Option<T>> for Reply {
    fn from(value: Option<T>) -> Self {
        value.map_or(Reply::Nil, Into::into)
    }
}

const MAX_DEPTH: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_has_a_form_in_each_protocol_and_is_read_only_when_whole() {
        let items = Reply::Set(vec![Reply::Nil, 1.5.into(), Reply::text("x".into())]);
        let reply = Reply::fields([("a", items)]);
        let [mut old, mut new, mut error] = [vec![], vec![], vec![]];
        reply.encode(Protocol::Resp2, &mut old);
        assert_eq!(old, b"*2\r\n$1\r\na\r\n*3\r\n$-1\r\n$3\r\n1.5\r\n$1\r\nx\r\n");
        reply.encode(Protocol::Resp3, &mut new);
        (0..new.len()).for_each(|cut| assert_eq!(Reply::decode(&new[..cut]), Ok(None)));
        assert_eq!(Reply::decode(&new), Ok(Some((reply, new.len()))));
        Reply::error("ERR a\r\n+OK").encode(Protocol::Resp2, &mut error);
        assert_eq!(error, b"-ERR a  +OK\r\n");
    }
}
