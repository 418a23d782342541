//! Turns a benchmark's output, whose tables are already Markdown, into a block of the page.

/// Leaves out progress notes and lines that start with one of `omitted`. Consecutive lines of text become
/// a list.
pub fn from_output(output: &str, omitted: &[&str]) -> String {
    let is_kept =
        |line: &&str| !omitted.iter().chain(&["bench:"]).any(|start| line.starts_with(start));
    let lines = Vec::from_iter(output.lines().filter(is_kept).map(format_line));
    let paragraphs = lines.split(String::is_empty).filter_map(|lines| {
        let is_list = !lines.first()?.starts_with('|') && lines.len() > 1;
        Some(if is_list { format!("- {}", lines.join("\n- ")) } else { lines.join("\n") })
    });
    Vec::from_iter(paragraphs).join("\n\n")
}

fn format_line(line: &str) -> String {
    let mut line = line.trim().to_owned();
    for (from, to) in REPLACEMENTS {
        line = line.replace(from, to);
    }
    let line = without_empty_ranges(&line);
    line.split_inclusive([' ', '(']).map(group_thousands).collect()
}

/// A single run has no range: `5 (5 to 5)` becomes `5`.
fn without_empty_ranges(line: &str) -> String {
    line.split(' ').fold(line.to_owned(), |line, word| {
        line.replace(&format!(" ({word} to {word})"), "").replace(&format!(" ({word}-{word})"), "")
    })
}

/// Puts commas into the number that a word starts with.
fn group_thousands(word: &str) -> String {
    let digits = word.bytes().take_while(u8::is_ascii_digit).count();
    let mut word = word.to_owned();
    for from_end in (3..digits).step_by(3) {
        word.insert(digits - from_end, ',');
    }
    word
}

const REPLACEMENTS: [(&str, &str); 5] = [
    ("..", " to "),
    ("NOT MET", "**not met**"),
    (" 1 runs", " 1 run"),
    (" 1 rounds", " 1 round"),
    (" 1 nodes", " 1 node"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_becomes_paragraphs_tables_and_lists() {
        let output = "bench: warming up\n\n1000000 keys\nidle: 5 MB\n\n| a |\n|---|\n\
            | 2000 (999..3000.1234) |\n\n\n5 (5..5): met\n  second: NOT MET\n";
        let expected = "1,000,000 keys\n\n| a |\n|---|\n| 2,000 (999 to 3,000.1234) |\n\n\
            - 5: met\n- second: **not met**";
        assert_eq!(from_output(output, &["idle"]), expected);
    }
}
