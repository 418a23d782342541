//! `synod generate`: shell completions and man pages, derived from the command line's definition.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Args, Command, Subcommand};
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

use super::Outcome;
use super::failure::Failure;

/// Generate shell completions or man pages
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  synod generate completions bash")]
pub struct Generate {
    #[command(subcommand)]
    output: Output,
}

#[derive(Subcommand, Debug)]
enum Output {
    /// Print the completion script for a shell
    #[command(after_help = "Example:\n  source <(synod generate completions bash)")]
    Completions {
        /// Shell that will load the script
        shell: Shell,
    },
    /// Write one man page per command
    #[command(after_help = "Example:\n  synod generate man ~/.local/share/man/man1")]
    Man {
        /// Directory for the pages; created if it is missing
        directory: PathBuf,
    },
}

impl Generate {
    pub fn run(self) -> Outcome {
        let mut root = super::grammar::command().disable_help_subcommand(true);
        match self.output {
            Output::Completions { shell } => {
                // The generator panics if a write fails, as it does on a closed pipe.
                let mut script = Vec::new();
                clap_complete::generate(shell, &mut root, "synod", &mut script);
                Ok(io::stdout().write_all(&script)?)
            }
            Output::Man { directory } => {
                root.build();
                let created = std::fs::create_dir_all(&directory);
                created.and_then(|()| write_pages(&root, &directory)).map_err(|error| {
                    Failure::Failed(format!("cannot write to {}: {error}", directory.display()))
                })
            }
        }
    }
}

fn write_pages(command: &Command, directory: &Path) -> io::Result<()> {
    let source = concat!("synod ", env!("CARGO_PKG_VERSION"));
    let man = Man::new(command.clone().after_help(None::<&str>)).source(source);
    let mut page = Vec::new();
    man.render(&mut page)?;
    // The generator would fill these lines, which breaks up commands and columns.
    if let Some(notes) = command.get_after_help() {
        let mut section = Roff::new();
        section.control("SH", ["NOTES"]).control("nf", []).text([roman(notes.to_string())]);
        section.control("fi", []).to_writer(&mut page)?;
    }
    std::fs::write(directory.join(man.get_filename()), page)?;
    let mut subcommands = command.get_subcommands().filter(|own| !own.is_hide_set());
    subcommands.try_for_each(|subcommand| write_pages(subcommand, directory))
}
