//! The results of a unit's cases, parsed from the suite's output.

use super::known::Known;

/// Of one unit.
#[derive(Default, Debug)]
pub struct Outcome {
    pub passed: usize,
    /// Names of the cases that failed, or were skipped at our wish.
    pub failed: Vec<String>,
    /// Cases that a tag leaves out.
    pub cases_left_out: usize,
    /// Whole groups that a tag leaves out: the suite does not say how many cases they have.
    pub groups_left_out: usize,
    /// What went wrong outside of a case, or has no end.
    pub suite_errors: Vec<String>,
}

impl Outcome {
    /// From the suite's output.
    pub fn read(output: &str) -> Outcome {
        let mut outcome = Outcome::default();
        // Behind that line the failures are told a second time.
        for line in output.lines().take_while(|line| line.trim() != "The End") {
            match line.split_once("]: ") {
                Some(("[ok", _)) => outcome.passed += 1,
                Some(("[skip", name)) => outcome.failed.push(name.to_owned()),
                Some(("[ignore", why)) if why.starts_with("Tag: ") || !why.contains(": ") => {
                    outcome.groups_left_out += 1;
                }
                Some(("[ignore", _)) => outcome.cases_left_out += 1,
                Some(("[err", text)) => match text.rsplit_once(" in tests/unit/") {
                    Some((name, _)) => outcome.failed.push(name.to_owned()),
                    None => outcome.suite_errors.push(format!("between cases: {text}")),
                },
                Some(("[exception" | "[TIMEOUT", _)) => outcome.suite_errors.push(line.to_owned()),
                _ if line.contains(" => (IN PROGRESS) ") => {
                    outcome.suite_errors.push(line.to_owned())
                }
                _ => {}
            }
        }
        outcome
    }

    /// What the list does not excuse, in a unit of which Redis passes `due` cases.
    pub fn unexpected_results(&self, due: usize, known: &[&Known]) -> Vec<String> {
        let is_new = |name: &&String| known.iter().all(|known| known.name != *name);
        let mut unexpected_results: Vec<String> =
            self.failed.iter().filter(is_new).chain(&self.suite_errors).cloned().collect();
        let reached = self.passed + self.failed.len();
        if reached < due {
            unexpected_results.push(format!("{} cases were not reached", due - reached));
        }
        if self.passed > due {
            unexpected_results
                .push(format!("more than its {due} cases pass: is this release 9.1.2?"));
        }
        unexpected_results
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTPUT: &str = "[ok]: one (1 ms)\n[err]: two in tests/unit/scan.tcl\nExpected 1\n\
        [skip]: three\n[ignore]: four: Tag: needs:repl denied\n[ignore]: Tag: needs:repl denied\n";

    #[test]
    fn skipped_cases_count_as_failed_and_those_left_out_by_tags_do_not() {
        let outcome = Outcome::read(OUTPUT);
        assert_eq!((outcome.passed, outcome.cases_left_out, outcome.groups_left_out), (1, 1, 1));
        assert_eq!(outcome.failed, ["two", "three"]);
    }

    #[test]
    fn only_listed_failures_are_excused_and_never_cases_that_were_not_reached() {
        let two = Known { is_skipped: false, unit: "scan", name: "two", reason: "why" };
        let unexpected_results =
            Outcome::read(&format!("{OUTPUT}[err]: gone")).unexpected_results(5, &[&two]);
        assert_eq!(
            unexpected_results,
            ["three", "between cases: gone", "2 cases were not reached"]
        );
    }
}
