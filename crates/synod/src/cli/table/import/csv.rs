//! CSV syntax: RFC 4180 with any single separator character.

use synod_jobs::csv_quotes::{closing_quote, unescape};

use super::text::Parsed;

/// How a file is written.
#[derive(Clone, Copy, Debug)]
pub struct Dialect {
    pub separator: char,
    /// If not, quotes are ordinary text.
    pub has_quotes: bool,
    /// Whether spaces after a separator are padding rather than data.
    pub is_padded: bool,
}

impl Dialect {
    /// Parses the record that `text` starts with. Lines end with a line feed.
    pub fn record(&self, text: &str, is_last: bool) -> Parsed<Vec<String>> {
        let mut fields = Vec::new();
        // Joined files have a byte order mark each.
        let mut rest = text.trim_start_matches('\u{feff}');
        while fields.len() < MAX_COLUMNS {
            let Some((field, after)) = self.field(rest, is_last)? else { return Ok(None) };
            fields.push(field);
            match after.chars().next() {
                None => return Ok(is_last.then_some((fields, text.len()))),
                Some('\n') => return Ok(Some((fields, text.len() - after.len() + 1))),
                Some(next) if next == self.separator => rest = &after[next.len_utf8()..],
                Some(_) => {
                    return Err(format!(
                        "field {} continues after its closing quote; write a quote inside quotes \
                         as \"\", or use --no-quotes if quotes are ordinary text",
                        fields.len()
                    ));
                }
            }
        }
        Err(format!("the row exceeds the limit of {MAX_COLUMNS} fields"))
    }

    /// Returns the value of the first field and the text after it.
    fn field<'t>(&self, text: &'t str, is_last: bool) -> Result<Option<(String, &'t str)>, String> {
        let is_padding = |c| c == ' ' && c != self.separator;
        let unpadded = text.trim_start_matches(is_padding);
        let Some(rest) = unpadded.strip_prefix('"').filter(|_| self.has_quotes) else {
            let text = if self.is_padded { unpadded } else { text };
            let (field, after) =
                text.split_at(text.find([self.separator, '\n']).unwrap_or(text.len()));
            return Ok(Some((field.to_owned(), after)));
        };
        if let Some(end) = closing_quote(rest.as_bytes()) {
            let field = String::from_utf8(unescape(&rest.as_bytes()[..end]));
            let field = field.expect("removing quotes keeps a text valid UTF-8");
            return Ok(Some((field, rest[end + 1..].trim_start_matches(is_padding))));
        }
        match is_last {
            true => Err("a quoted field has no closing quote; the file may be truncated, or use \
                         --no-quotes if quotes are ordinary text"
                .into()),
            false => Ok(None),
        }
    }
}

/// Parses the value of `--separator`.
pub fn separator(text: &str) -> Result<char, String> {
    match (text, text.parse()) {
        (r"\t" | "tab", _) => Ok('\t'),
        (_, Ok(separator)) if !matches!(separator, '"' | '\n' | '\r') => Ok(separator),
        _ => Err(r"expected one character other than a quote or a line break, or \t".into()),
    }
}

/// Twice as many as a spreadsheet can have.
const MAX_COLUMNS: usize = 32 * 1024;
