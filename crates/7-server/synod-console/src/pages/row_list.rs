//! [`RowList`]: a page of rows, with the members of JSON objects as columns.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use synod_base::json_members;
use synod_net::html::Html;

use crate::data::{excerpt, preview};
use crate::widgets::{table_of, text};

/// A row that does not fit the columns also appears whole, in a last column.
#[derive(Default)]
pub(super) struct RowList {
    columns: Vec<String>,
    rows: Vec<Row>,
}

struct Row {
    key: Html,
    cells: BTreeMap<String, Html>,
    whole: Option<Html>,
}

impl RowList {
    pub fn push(&mut self, key: Html, value: &[u8]) {
        let json = str::from_utf8(value)
            .ok()
            .filter(|json| serde_json::from_str::<IgnoredAny>(json).is_ok());
        let members = json.map(json_members::split).unwrap_or_default();
        let (count, mut cells) = (members.len(), BTreeMap::new());
        let unquoted =
            |json: &str| serde_json::from_str::<String>(json).unwrap_or_else(|_| json.into());
        for (name, json) in members.into_iter().take(MAX_COLUMNS) {
            let name = unquoted(name);
            if !self.columns.contains(&name) {
                if self.columns.len() == MAX_COLUMNS || !(1..=MAX_NAME_BYTES).contains(&name.len())
                {
                    continue;
                }
                self.columns.push(name.clone());
            }
            cells.insert(name, excerpt(unquoted(json).as_bytes(), CELL_BYTES));
        }
        let whole = (count == 0 || cells.len() < count).then(|| preview(value));
        self.rows.push(Row { key, cells, whole });
    }

    pub fn count(&self) -> usize {
        self.rows.len()
    }

    pub fn into_table(self) -> Html {
        let mut headings = vec!["Key"];
        headings.extend(self.columns.iter().map(String::as_str));
        let has_whole = self.rows.iter().any(|row| row.whole.is_some());
        headings.extend(has_whole.then_some("Value"));
        let rows = self.rows.into_iter().map(|Row { key, mut cells, whole }| {
            let mut row = vec![key];
            row.extend(self.columns.iter().map(|name| cells.remove(name).unwrap_or_default()));
            row.extend(has_whole.then(|| whole.unwrap_or_default()));
            row
        });
        table_of(&headings, rows.collect(), text("No rows found."))
    }
}

const MAX_COLUMNS: usize = 10;
const MAX_NAME_BYTES: usize = 40;
const CELL_BYTES: usize = 80;
