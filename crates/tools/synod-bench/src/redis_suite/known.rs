//! The cases that are known not to pass, each with its reason.

use anyhow::{Context, Result};

use super::UNITS;

/// Where they are listed, from the project's root.
pub const FILE: &str = "crates/tools/synod-bench/redis-suite-failures.txt";

/// One line of the list.
#[derive(Debug, PartialEq)]
pub struct Known<'a> {
    /// It would hang, or upset later cases.
    pub is_skipped: bool,
    pub unit: &'a str,
    pub name: &'a str,
    pub reason: &'a str,
}

/// The lines of the file.
pub fn parse(text: &str) -> Result<Vec<Known<'_>>> {
    let lines = text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    let wrong =
        |line| format!("{FILE}: not `fail | UNIT | NAME | reason`, nor with `skip`: {line}");
    lines.map(|line| parse_line(line).with_context(|| wrong(line))).collect()
}

fn parse_line(line: &str) -> Option<Known<'_>> {
    let (way, rest) = line.split_once(" | ")?;
    let (unit, rest) = rest.split_once(" | ")?;
    let (name, reason) = rest.rsplit_once(" | ")?;
    let is_sound = ["fail", "skip"].contains(&way)
        && UNITS.iter().any(|(core, _)| *core == unit)
        && !reason.trim().is_empty();
    is_sound.then_some(Known { is_skipped: way == "skip", unit, name, reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_known_failure_needs_a_unit_and_a_reason() {
        let known = Known { is_skipped: true, unit: "scan", name: "a | b", reason: "why" };
        assert_eq!(parse("# words\n\nskip | scan | a | b | why").unwrap(), [known]);
        for line in ["fail | scan | a", "fail | scan | a | ", "fail | can | a | why"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn the_list_can_be_read() {
        parse(include_str!("../../redis-suite-failures.txt")).unwrap();
    }
}
