//! A statement's result, without what SQL leaves to the server.

use synod_mysql_wire::{Column, ColumnType, Format, Parameter, ParameterType, SqlError};

use super::generator::Case;
use crate::sql_support::Client;

/// The names of the columns and then the rows, or the number of affected rows.
pub fn run(client: &mut Client, case: &Case) -> Result<Vec<String>, SqlError> {
    let format = if case.parameters.is_some() { Format::Binary } else { Format::Text };
    let parameters =
        Vec::from_iter(case.parameters.iter().flatten().map(|(kind, value)| Parameter {
            declared: ParameterType { kind: *kind, is_unsigned: false },
            value: value.as_deref(),
        }));
    let ((columns, rows), ok) = client.with(async |connection| {
        match format {
            Format::Text => connection.send_query(&case.sql).await?,
            Format::Binary => connection.send_execute(case.sql.as_bytes(), &parameters).await?,
        }
        Ok::<_, SqlError>((connection.read_result(format).await?, connection.last_ok().clone()))
    })?;
    if columns.is_empty() {
        let id = case.sql.contains("/*id*/").then_some(ok.insert_id);
        return Ok(vec![format!("{} affected, ID {id:?}", ok.affected_rows)]);
    }
    let folds = case.sql.contains("/*fold*/");
    let mut lines = Vec::from_iter(rows.iter().map(|row| {
        let cells = columns.iter().zip(&row.0).map(|(column, cell)| match cell {
            None => "NULL".into(),
            Some(bytes) if folds => fold(&show(bytes, column, format)),
            Some(bytes) => show(bytes, column, format),
        });
        Vec::from_iter(cells).join("|")
    }));
    if !case.sql.contains("ORDER BY") && !case.sql.starts_with("INSERT") {
        lines.sort();
    }
    let names = columns.iter().map(|column| String::from_utf8_lossy(&column.name));
    lines.insert(0, Vec::from_iter(names).join("|"));
    Ok(lines)
}

/// The width of an integer depends on the query plan, so it is decoded.
fn show(bytes: &[u8], column: &Column, format: Format) -> String {
    let is_text = format == Format::Text || column.kind.0 >= ColumnType::NEWDECIMAL.0;
    match (
        str::from_utf8(bytes),
        column.kind.binary_integer(bytes, column.flags & Column::UNSIGNED != 0),
    ) {
        (Ok(text), _) if is_text => text.into(),
        (_, Some(integer)) => integer.to_string(),
        _ => format!("{bytes:?}"),
    }
}

/// Any of the strings that a collation considers equal may represent a group.
fn fold(text: &str) -> String {
    let text = text.to_lowercase().replace('é', "e").replace('ä', "a").replace('ß', "s");
    text.replace("ss", "s").trim_end_matches(' ').into()
}
