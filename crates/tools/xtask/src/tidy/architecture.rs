//! Every crate has a row in the table of crate boundaries in `ARCHITECTURE.md`.

/// The crates without such a row.
pub fn violations<'a>(architecture: &str, crates: impl Iterator<Item = &'a str>) -> Vec<String> {
    crates.filter_map(|name| violation(architecture, name)).collect()
}

fn violation(architecture: &str, name: &str) -> Option<String> {
    let begin = format!("| `{name}` | ");
    let rows = architecture.split("| must never |").skip(1).flat_map(str::lines);
    let has_row =
        rows.filter_map(|row| row.strip_prefix(&begin)).any(|rest| rest.len() > "|".len());
    (!has_row).then(|| format!("ARCHITECTURE.md: add a row for {name} to the table 'must never'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_crate_has_a_row_with_its_boundary() {
        let map =
            "| `c` | is else |\n\n| crate | must never |\n|---|---|\n| `a` | know b |\n| `b` | |\n";
        assert_eq!(violations(map, ["a"].into_iter()), [""; 0]);
        for without in ["b", "c", "d"] {
            assert!(violations(map, [without].into_iter())[0].contains("add a row"), "{without}");
        }
    }
}
