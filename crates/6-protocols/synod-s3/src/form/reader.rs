//! Reads `multipart/form-data` (RFC 7578): the fields into memory, and then the file as a stream.
//!
//! As in S3, whatever follows the file is ignored.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes, BytesMut};
use memchr::memmem::find;

use super::Form;
use crate::{Code, Request, Result, S3Error};

/// The reader of one body. Call `fields` until it returns the form, and then `file`.
#[derive(Debug)]
pub struct FormReader {
    /// `CRLF--BOUNDARY`.
    delimiter: Vec<u8>,
    buffer: BytesMut,
    fields: BTreeMap<String, String>,
    /// The size of the parts that have left the buffer.
    field_bytes: usize,
    is_complete: bool,
}

impl FormReader {
    /// Fails unless the request declares a form.
    pub fn new(request: &Request) -> Result<Self> {
        let boundary = request
            .header("content-type")
            .filter(|kind| kind.to_ascii_lowercase().starts_with("multipart/form-data"))
            .and_then(|kind| parameter(kind, "boundary"))
            .filter(|boundary| (1..=MAX_BOUNDARY_BYTES).contains(&boundary.len()))
            .ok_or_else(|| malformed("its type must be multipart/form-data, with a boundary"))?;
        Ok(FormReader {
            delimiter: format!("\r\n--{boundary}").into_bytes(),
            buffer: BytesMut::from("\r\n"),
            fields: BTreeMap::new(),
            field_bytes: 0,
            is_complete: false,
        })
    }

    /// Takes the next bytes, and returns the form once its file begins.
    pub fn fields(&mut self, input: &[u8]) -> Result<Option<Form>> {
        self.buffer.extend_from_slice(input);
        loop {
            let room = MAX_FIELD_BYTES - self.field_bytes;
            let text = &self.buffer[..self.buffer.len().min(room)];
            let incomplete = || match text.len() < room {
                true => Ok(None),
                false => Err(malformed("the fields before the file exceed 64 KiB")),
            };
            let Some(start) = find(text, &self.delimiter) else { return incomplete() };
            let start = start + self.delimiter.len();
            if text[start..].starts_with(b"--") {
                return Err(Code::InvalidArgument.because("the form has no field named file"));
            }
            let Some(head_bytes) = find(&text[start..], b"\r\n\r\n") else { return incomplete() };
            let (name, filename) = names(utf8(&text[start..start + head_bytes])?)?;
            let start = start + head_bytes + 4;
            if name == "file" {
                self.buffer.advance(start);
                return Ok(Some(Form::new(std::mem::take(&mut self.fields), &filename)?));
            }
            let Some(size) = find(&text[start..], &self.delimiter) else { return incomplete() };
            let value = utf8(&text[start..start + size])?;
            if self.fields.insert(name.clone(), value.into()).is_some_and(|old| old != value) {
                return Err(Code::InvalidArgument.because(format!("the field {name} is repeated")));
            }
            self.field_bytes += start + size;
            self.buffer.advance(start + size);
        }
    }

    /// Takes the next bytes, and returns those that are now known to belong to the file.
    pub fn file(&mut self, input: &[u8]) -> Result<Bytes> {
        if self.is_complete {
            return Ok(Bytes::new());
        }
        self.buffer.extend_from_slice(input);
        let Some(end) = find(&self.buffer, &self.delimiter) else {
            let size = self.buffer.len().saturating_sub(self.delimiter.len());
            return Ok(self.buffer.split_to(size).freeze());
        };
        match &self.buffer[end + self.delimiter.len()..] {
            [] | [_] => {}
            [b'-', b'-', ..] | [b'\r', b'\n', ..] => self.is_complete = true,
            _ => return Err(malformed("the file contains the boundary")),
        }
        Ok(self.buffer.split_to(end).freeze())
    }

    /// Whether the end of the file has been read.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }
}

/// The name of a part in lower case, and its file name.
fn names(head: &str) -> Result<(String, String)> {
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    let found = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-disposition"));
    let (_, value) = found.unwrap_or_default();
    let name = parameter(value, "name").ok_or_else(|| malformed("a field has no name"))?;
    Ok((name.to_ascii_lowercase(), parameter(value, "filename").unwrap_or_default()))
}

/// A parameter of a header such as `form-data; name="a;b"`.
fn parameter(header: &str, name: &str) -> Option<String> {
    let (mut is_quoted, mut previous) = (false, ' ');
    let parts = header.split(|character: char| {
        is_quoted ^= character == '"' && previous != '\\';
        previous = character;
        character == ';' && !is_quoted
    });
    let mut pairs = parts.filter_map(|part| part.trim().split_once('='));
    let (_, value) = pairs.find(|(own, _)| own.eq_ignore_ascii_case(name))?;
    let unquoted = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    Some(unquoted.unwrap_or(value).replace("\\\"", "\""))
}

fn utf8(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).map_err(|_| malformed("a field is not UTF-8"))
}

fn malformed(why: &str) -> S3Error {
    Code::MalformedPOSTRequest.because(format!("the form is invalid: {why}"))
}

const MAX_FIELD_BYTES: usize = 64 * 1024;
const MAX_BOUNDARY_BYTES: usize = 256;
