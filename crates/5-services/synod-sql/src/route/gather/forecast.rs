//! Describes what a query would copy, for `synod sql plan`.

use super::schedule::Gathering;
use super::text::Text;
use crate::Input;

impl Gathering<'_> {
    /// One for each reference.
    pub(crate) fn inputs(mut self) -> Vec<Input> {
        let count = self.analysis.references.len();
        let input = |at: usize| {
            let sent = self.without(at).map(|other| other.required());
            self.summarize(at);
            let table = &self.analysis.references[at];
            let summary = table.summary.as_ref().map(|summary| {
                (summary.groups.clone(), summary.first_rows.as_ref().map_or(1, |first| first.1))
            });
            let filter = Text::combine(table.filters.clone(), " AND ").unwrap_or(Text::new("TRUE"));
            let is_unique = |column: usize| table.keys().any(|(_, columns)| columns == [column]);
            let links = self.analysis.links.iter().filter(|link| link.to.reference == at);
            Input {
                table: table.table.to_owned(),
                columns: table
                    .columns
                    .iter()
                    .map(|at| table.schema.columns[*at].name.clone())
                    .collect(),
                select: [&b"SELECT 1 FROM "[..], &table.source, b" WHERE ", &filter.sql].concat(),
                summary,
                sent,
                max_rows: table.page.as_ref().map(|page| page.row_count),
                limited_by: links
                    .map(|link| (link.from.reference, is_unique(link.to.column)))
                    .collect(),
                is_gathered: self.is_required(at),
                ..Input::default()
            }
        };
        (0..count).map(input).collect()
    }
}
