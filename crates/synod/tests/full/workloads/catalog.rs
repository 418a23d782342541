//! Tables and topics that are created and deleted, through the command line.

use std::ops::Range;

use super::tables::rows;
use super::target::read_each;
use super::{Failure, Result, Target, Workload};

/// A write undeletes its table and adds a row. The write before it has created, split and deleted that table.
#[derive(Default)]
pub struct Tables;

impl Workload for Tables {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let run = |steps: &[&str], number| {
            steps.iter().try_for_each(|step| {
                let command = format!("tables {}", step.replace('T', &to.key(number)));
                to.address.try_cli(&command).map(drop)
            })
        };
        let preparation =
            ["create T --by range", "put T a 1", "split T m", "put T x 2", "delete T"];
        if number == 0 {
            run(&preparation, 0)?;
        }
        run(&["undelete T", "put T y 3"], number).and(run(&preparation, number + 1))
    }

    fn read(&self, from: &Target, numbers: Range<usize>) -> Result<Vec<usize>> {
        let live = from.numbers_in(&from.address.try_objects("tables list --json")?, "name");
        read_each(numbers, |number| {
            if !live.contains(&number) {
                return Ok(0);
            }
            let rows = rows(from, &from.key(number), "")?;
            let values = Vec::from_iter(rows.iter().map(|row| row["value"].as_str().unwrap()));
            assert!(["1", "2", "3"].starts_with(&values), "wrong answer: {rows:?}");
            Ok(usize::from(values.len() == 3))
        })
    }

    fn delete(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        numbers.try_for_each(|number| {
            let purge = format!("tables delete {} --purge --if-exists", from.key(number));
            from.address.try_cli(&purge).map(drop)
        })
    }
}

/// A write creates a table and a topic of the same name. Their deletion keeps them for an undelete.
#[derive(Default)]
pub struct TablesAndTopics;

const NOUNS: [&str; 2] = ["tables", "topics"];

impl Workload for TablesAndTopics {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let create = |noun| to.address.try_cli(&format!("{noun} create {}", to.key(number)));
        create("tables")?;
        create("topics").map(drop).map_err(Failure::unknown)
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        let [tables, topics] = NOUNS.map(|noun| listed(from, noun));
        let (mut tables, topics) = (tables?, topics?);
        tables.retain(|number| topics.contains(number));
        Ok(tables)
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        for noun in NOUNS {
            for number in listed(from, noun)?.into_iter().filter(|number| *number < numbers.end) {
                from.address.try_cli(&format!("{noun} delete {}", from.key(number)))?;
            }
        }
        Ok(())
    }
}

fn listed(from: &Target, noun: &str) -> Result<Vec<usize>> {
    Ok(from.numbers_in(&from.address.try_objects(&format!("{noun} list --json"))?, "name"))
}
