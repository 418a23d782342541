//! [`Target`]: runs a check on mutated inputs, grows the corpus, and reports failures.

use std::collections::{BTreeMap, HashSet};
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Instant;
use std::{env, fs, io, process, thread};

use fastrand::Rng;

use crate::heap;
use crate::mutation::mutate;

/// The inputs of one parser.
pub struct Target {
    /// For the command that reproduces a failure.
    pub package: &'static str,
    /// Valid inputs, and those that once failed. Each is also checked unchanged.
    pub seeds: Vec<Vec<u8>>,
    /// Keywords and constants of the protocol.
    pub dictionary: Vec<&'static [u8]>,
    pub max_input_bytes: usize,
    /// The number of inputs in a plain `cargo test`. They should take about half a second.
    pub quick_count: usize,
}

/// Asserts the parser's properties for one input, and describes the outcome without quoting the input.
type Check<'a> = &'a (dyn Fn(&[u8]) -> String + Sync);

#[derive(Default, PartialEq, Debug)]
pub(crate) struct Findings {
    input_count: usize,
    outcomes: HashSet<String>,
    /// The shortest input for each kind of failure.
    pub failures: BTreeMap<String, Vec<u8>>,
}

impl Target {
    /// Runs as the environment variables say, and panics if an input fails.
    pub fn run(&self, check: Check<'_>) {
        let run = || match env::var_os("SYNOD_FUZZ_INPUT") {
            Some(path) => {
                let input = fs::read(path).expect("SYNOD_FUZZ_INPUT must name a file");
                println!("{}", check_one(&input, check).expect("the input fails"));
            }
            None => self.search_and_report(check),
        };
        thread::scope(|scope| {
            let builder = thread::Builder::new().name("fuzz".into()).stack_size(STACK_BYTES);
            let thread = builder.spawn_scoped(scope, run).expect("a thread can start");
            thread.join().unwrap_or_else(|panic| resume_unwind(panic));
        });
    }

    fn search_and_report(&self, check: Check<'_>) {
        let (package, started) = (self.package, Instant::now());
        let (seed, seconds) =
            (number("SYNOD_FUZZ_SEED").unwrap_or(1), number("SYNOD_FUZZ_SECONDS"));
        // Unlike `eprintln!`, this is not captured, so an abort does not lose it.
        let log = |line: String| drop(writeln!(io::stderr(), "fuzz {package}: {line}"));
        log(format!(
            "SYNOD_FUZZ_SEED={seed}; if it aborts or hangs, rerun with SYNOD_FUZZ_LAST=FILE"
        ));
        let is_done = |count: usize| match seconds {
            Some(seconds) => started.elapsed().as_secs() >= seconds,
            None => count >= self.quick_count,
        };
        let Findings { input_count, outcomes, failures } = self.search(seed, &is_done, check);
        log(format!(
            "{input_count} inputs, {} outcomes, {:.1?}",
            outcomes.len(),
            started.elapsed()
        ));
        for (index, (failure, input)) in failures.iter().enumerate() {
            let path = env::temp_dir().join(format!("{package}-fuzz-{}-{index}", process::id()));
            fs::write(&path, input).expect("the temporary directory is writable");
            log(format!("{failure}: b\"{:.1000}\"", input.escape_ascii().to_string()));
            let command = format!("cargo test -p {package} --lib fuzz");
            log(format!("reproduce with: SYNOD_FUZZ_INPUT={} {command}", path.display()));
        }
        assert!(failures.is_empty(), "some inputs fail; see the lines that start with 'fuzz'");
    }

    pub(crate) fn search(
        &self,
        seed: u64,
        is_done: &dyn Fn(usize) -> bool,
        check: Check<'_>,
    ) -> Findings {
        let (mut rng, mut corpus) = (Rng::with_seed(seed), self.seeds.clone());
        let (mut found, mut failed_count) = (Findings::default(), 0);
        let last_path = env::var_os("SYNOD_FUZZ_LAST");
        while !is_done(found.input_count) && failed_count < MAX_FAILED_INPUTS {
            let unchanged = self.seeds.get(found.input_count).cloned();
            let input = unchanged.unwrap_or_else(|| self.generate(&corpus, &mut rng));
            found.input_count += 1;
            if let Some(path) = &last_path {
                fs::write(path, &input).expect("SYNOD_FUZZ_LAST must name a writable file");
            }
            match check_one(&input, check) {
                Ok(outcome) => {
                    let fits = input.len() <= MAX_KEPT_BYTES && corpus.len() < MAX_KEPT_INPUTS;
                    if fits && found.outcomes.insert(outcome) {
                        corpus.push(input);
                    }
                }
                Err(failure) => {
                    failed_count += 1;
                    let kind = failure.lines().next().unwrap_or("").replace(char::is_numeric, "");
                    if found.failures.get(&kind).is_none_or(|old| input.len() < old.len()) {
                        found.failures.insert(kind, input);
                    }
                }
            }
        }
        found
    }

    fn generate(&self, corpus: &[Vec<u8>], rng: &mut Rng) -> Vec<u8> {
        // Most of a large corpus is invalid, so the seeds keep a fixed share.
        let parents = if rng.u8(..3) == 0 { &self.seeds[..] } else { corpus };
        let mut input = parents[rng.usize(..parents.len())].clone();
        for _ in 0..[1, 1, 2, 4][rng.usize(..4)] {
            let other = &parents[rng.usize(..parents.len())];
            mutate(&mut input, other, self, rng);
        }
        input.truncate(self.max_input_bytes);
        input
    }
}

fn check_one(input: &[u8], check: Check<'_>) -> Result<String, String> {
    let allowed_bytes = BASE_HEAP_BYTES + HEAP_BYTES_PER_INPUT_BYTE * input.len();
    match heap::measure(allowed_bytes, || catch_unwind(AssertUnwindSafe(|| check(input)))) {
        (Ok(outcome), usage) if usage.peak_bytes <= usage.allowed_bytes => Ok(outcome),
        (Ok(_), usage) => Err(format!("it allocates too much\n{} bytes", usage.peak_bytes)),
        (Err(panic), _) => {
            let formatted = panic.downcast_ref::<String>().map(String::as_str);
            Err(formatted.or(panic.downcast_ref::<&str>().copied()).unwrap_or("it panics").into())
        }
    }
}

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a whole number")))
}

/// Rust's default for a new thread.
const STACK_BYTES: usize = 2 << 20;
const BASE_HEAP_BYTES: usize = 1 << 20;
const HEAP_BYTES_PER_INPUT_BYTE: usize = 1024;
const MAX_KEPT_BYTES: usize = 1024;
const MAX_KEPT_INPUTS: usize = 50_000;
/// A run continues after a failure, to find shorter inputs and other failures.
const MAX_FAILED_INPUTS: usize = 100;
