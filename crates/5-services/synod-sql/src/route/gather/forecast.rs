//! Describes what a query would copy, for `synod sql plan`.

use super::schedule::Gathering;
use super::text::Text;
use crate::Input;

impl Gathering<'_> {
    /// One for each reference.
    pub(crate) fn inputs(&self) -> Vec<Input> {
        let input = |at: usize| {
            let table = &self.analysis.references[at];
            let filter = Text::combine(table.filters.clone(), " AND ").unwrap_or(Text::new("TRUE"));
            let is_unique = |column: usize| table.keys().any(|(_, columns)| columns == [column]);
            let links = self.analysis.links.iter().filter(|link| link.to.reference == at);
            Input {
                table: table.table.to_owned(),
                columns: table.columns.iter().map(|at| table.schema.columns[*at].name.clone()).collect(),
                select: [&b"SELECT 1 FROM "[..], &table.source, b" WHERE ", &filter.sql].concat(),
                page_rows: table.page.as_ref().map(|page| page.row_count),
                limited_by: links.map(|link| (link.from.reference, is_unique(link.to.column))).collect(),
                is_gathered: self.is_required(at),
                ..Input::default()
            }
        };
        (0..self.analysis.references.len()).map(input).collect()
    }
}
