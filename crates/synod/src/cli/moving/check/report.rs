//! [`Report`]: what `synod move check` has found, with a few examples of each finding.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::json;

use crate::cli::import::shown;
use crate::cli::{Failure, Outcome, output};

#[derive(Default)]
pub struct Report {
    /// The server and the amount of its data.
    pub source: String,
    /// What a node needs for the data besides its memory budget.
    pub index_bytes: u64,
    /// One replica of the data.
    pub disk_bytes: u64,
    findings: Vec<Finding>,
}

#[derive(Serialize)]
struct Finding {
    kind: &'static str,
    text: &'static str,
    examples: Vec<String>,
    has_more: bool,
}

impl Report {
    /// Something in use that Synod lacks. The example may be empty.
    pub fn lacks(&mut self, text: &'static str, example: &str) {
        self.add(UNSUPPORTED, text, example);
    }

    /// Something that the operator has to set up or decide.
    pub fn note(&mut self, text: &'static str, example: &str) {
        self.add(NOTE, text, example);
    }

    /// Something that the server does not reveal.
    pub fn skip(&mut self, text: &'static str, example: &str) {
        self.add(NOT_CHECKED, text, example);
    }

    fn add(&mut self, kind: &'static str, text: &'static str, example: &str) {
        let index = self.findings.iter().position(|own| own.text == text).unwrap_or_else(|| {
            self.findings.push(Finding { kind, text, examples: Vec::new(), has_more: false });
            self.findings.len() - 1
        });
        let (finding, example) = (&mut self.findings[index], shown(example.as_bytes()));
        if !example.is_empty() && !finding.examples.contains(&example) {
            finding.has_more = finding.examples.len() == MAX_EXAMPLES;
            finding.examples.extend((!finding.has_more).then_some(example));
        }
    }

    /// Fails if something is unsupported.
    pub fn print(&self, json: bool) -> Outcome {
        let printed = self.write(&mut io::stdout().lock(), json);
        if self.findings.iter().any(|finding| finding.kind == UNSUPPORTED) {
            return Err(Failure::Failed("the server uses features that Synod lacks".into()));
        }
        Ok(printed?)
    }

    fn write(&self, out: &mut impl Write, json: bool) -> io::Result<()> {
        let memory_bytes = BUDGET_BYTES + self.index_bytes;
        if json {
            let object = json!({
                "source": self.source,
                "memory_bytes": memory_bytes,
                "disk_bytes": self.disk_bytes,
                "findings": self.findings,
            });
            return output::print_json(out, &object);
        }
        let (memory, disk) = (output::size(memory_bytes), output::size(self.disk_bytes));
        writeln!(out, "source       {}", output::plain(&self.source))?;
        writeln!(out, "memory       about {memory} on each node; more is used as a cache")?;
        writeln!(out, "disk         about {disk} for each replica, plus the log and the reserve")?;
        if self.findings.iter().all(|finding| finding.kind != UNSUPPORTED) {
            writeln!(out, "{UNSUPPORTED}  nothing found")?;
        }
        for kind in [UNSUPPORTED, NOTE, NOT_CHECKED] {
            for own in self.findings.iter().filter(|finding| finding.kind == kind) {
                let colon = if own.examples.is_empty() { "" } else { ": " };
                let more = if own.has_more { " and more" } else { "" };
                writeln!(out, "{kind:<12} {}{colon}{}{more}", own.text, own.examples.join(", "))?;
            }
        }
        Ok(())
    }
}

const UNSUPPORTED: &str = "unsupported";
const NOTE: &str = "note";
const NOT_CHECKED: &str = "not checked";
const MAX_EXAMPLES: usize = 20;
/// The smallest memory budget among the tested sizes.
const BUDGET_BYTES: u64 = 512 * 1024 * 1024;
