//! `--on hadoop`: replaces this process with Hadoop's `mapred streaming`, with the same arguments. The
//! caller gets Hadoop's messages, signal handling and exit code.

use std::os::unix::process::CommandExt;
use std::process::Command;

use super::program::{EngineProgram, HANDED_TO_VARIABLE};
use crate::cli::failure::Failure;
use crate::cli::store_flags::is_in_synod;

const MAPRED: EngineProgram = EngineProgram {
    name: "mapred",
    home: "HADOOP_HOME",
    advice: "install Hadoop 3 and set HADOOP_HOME to its directory",
};

/// Returns only if that could not be done.
pub fn run(words: &[String]) -> Failure {
    if let Some(input) = words.iter().find(|word| is_in_synod(word)) {
        return Failure::WrongUse(format!(
            "{input}: only Synod can read from a key-value store, topic, table or synod://; omit --on hadoop"
        ));
    }
    let program = match MAPRED.find(&[]) {
        Ok(program) => program,
        Err(failure) => return failure,
    };
    eprintln!("synod: submitting the job with {}", program.display());
    let mut command = Command::new(&program);
    command.arg("streaming").args(words).env(HANDED_TO_VARIABLE, &program);
    let error = command.exec();
    Failure::Failed(format!("cannot start {}: {error}", program.display()))
}
