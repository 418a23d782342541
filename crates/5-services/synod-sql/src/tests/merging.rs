//! What real servers do not readily show: endless streams, and shards that disagree.

use synod_mysql_wire::{Column, ColumnType, Format, SqlError};

use super::fixture::{catalog, parse};
use crate::{Context, Merger, Plan, Step};

fn columns(kinds: &[ColumnType]) -> Vec<Column> {
    kinds.iter().map(|&kind| Column { kind, ..Column::default() }).collect()
}

fn merger(sql: &str, format: Format, columns: &[Vec<Column>]) -> Result<Merger, SqlError> {
    let statement = parse(sql);
    let Plan::Scatter(_, merge) = statement.plan(&Context::new(&catalog()))? else {
        panic!("{sql}")
    };
    Merger::new(merge, format, columns)
}

/// The start of the first row, if both shards send these keys, each also as its count and with a long name.
fn first_group(order: &str, keys: impl Iterator<Item = u64> + Clone) -> Result<String, SqlError> {
    let columns = columns(&[ColumnType::LONG, ColumnType::LONGLONG, ColumnType::BLOB]);
    let sql = format!("SELECT total, COUNT(*), 'name' FROM orders GROUP BY total ORDER BY {order}");
    let mut merger = merger(&sql, Format::Text, &[columns.clone(), columns.clone()])?;
    let (mut streams, name) = ([keys.clone(), keys], "x".repeat(100_000));
    loop {
        match merger.step()? {
            Step::Need(query) => {
                let key = streams[query].next().map(|key| key.to_string());
                let row = key.map(|key| {
                    Format::Text
                        .join(&columns, &[&key, &key, &name].map(|cell| Some(cell.as_bytes())))
                });
                merger.feed(query, row.as_deref())?;
            }
            Step::Row(row) => {
                let cells: Vec<_> =
                    Format::Text.split(&columns[..2], &row)?.into_iter().flatten().collect();
                return Ok(String::from_utf8(cells.join(&b' ')).unwrap());
            }
            Step::Done => panic!("no row"),
        }
    }
}

#[test]
fn groups_stream_and_sorting_them_is_bounded() {
    assert_eq!(first_group("total", 1..).unwrap(), "1 2");
    assert_eq!(first_group("2 DESC LIMIT 3, 1", 1..=1000).unwrap(), "997 1994");
    assert!(first_group("2 DESC", 1..=1000).unwrap_err().message.contains("64 MiB"));
}

#[test]
fn rows_in_an_unexpected_order_are_an_error() {
    assert!(
        first_group("total", (1..5).rev())
            .unwrap_err()
            .message
            .contains("sorted its rows differently")
    );
}

#[test]
fn integers_are_widened_and_other_differences_of_columns_are_errors() {
    let with = |other| {
        merger(
            "SELECT * FROM users",
            Format::Binary,
            &[columns(&[ColumnType::TINY]), columns(other)],
        )
    };
    assert!(with(&[ColumnType::BLOB]).is_err());
    assert!(with(&[ColumnType::TINY; 2]).is_err());
    let mut merger = with(&[ColumnType::SHORT]).unwrap();
    merger.feed(0, Some(&[0, 0, 0xfe])).unwrap();
    merger.feed(1, None).unwrap();
    assert_eq!(merger.step(), Ok(Step::Row(vec![0, 0, 0xfe, 0xff])));
}
