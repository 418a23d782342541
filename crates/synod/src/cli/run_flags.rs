//! Flags of `synod run` that say how inputs are read, how much memory a job takes, how part files are
//! written, and what may fail.

use std::collections::BTreeSet;

use clap::{Args, ValueEnum};
use synod::jobs::input::codec::Codec;
use synod::jobs::size::memory_bytes;
use synod::jobs::{Framing, InputFormat, JobSpec, LongRecords, Priority};

/// How a job reads and writes.
#[derive(Args, Debug)]
pub struct RunFlags {
    /// Record format: lines (terminated by LF only), any-lines (LF, CR or CRLF), delimiter:TEXT, fixed:BYTES,
    /// prefixed (four-byte length prefix), pairs, or whole (one record per file). Default: any-lines with
    /// --strip-bom
    #[arg(long, value_name = "FORMAT", value_parser = framing)]
    format: Option<Framing>,
    /// Split the input by number of records per map task instead of by size
    #[arg(long, value_name = "N")]
    records_per_split: Option<u64>,
    /// How to handle records that exceed the maximum record size
    #[arg(long, value_name = "WHAT", default_value = "fail")]
    long_records: WithLong,
    /// Read input directories recursively
    #[arg(long)]
    recursive: bool,
    /// Strip a byte order mark at the start of a file, and decode the text as UTF-16 if the mark indicates it
    #[arg(long)]
    strip_bom: bool,
    /// Read compressed files without decompressing them: .gz, .zst, .bz2, and formats that are otherwise
    /// rejected
    #[arg(long)]
    keep_compressed: bool,
    /// Memory limit for the job, for example 512M or 4G, minimum 1M; data that does not fit is spilled to
    /// disk
    #[arg(long, value_name = "SIZE", value_parser = memory_bytes, conflicts_with = "memory_mib")]
    memory: Option<u64>,
    /// Compress the output files: gz, zst or bz2
    #[arg(long, value_name = "CODEC", value_parser = codec)]
    compress: Option<Codec>,
    /// Do not create empty output files
    #[arg(long)]
    lazy_output: bool,
    /// Let the job succeed even if up to this percentage of map tasks fail all their attempts. Their input is
    /// missing from the output, which the summary and the manifest report
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = percent())]
    allow_failed_maps: u32,
    /// Like --allow-failed-maps, for reduce tasks; their part files are missing from the output
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = percent())]
    allow_failed_reduces: u32,
    /// Scheduling priority relative to other jobs on the cluster: very-high, high, normal, low or very-low
    #[arg(long, value_name = "PRIORITY", requires = "endpoints")]
    priority: Option<Priority>,
    /// Run only these map tasks (numbered from 0), sequentially on one thread, for debugging. Splits depend
    /// on --slots, so pass the same value as for the full job
    #[arg(long, value_name = "N,..", value_delimiter = ',', conflicts_with = "endpoints")]
    only_maps: Vec<u32>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum WithLong {
    Fail,
    Skip,
    Truncate,
}

impl RunFlags {
    /// Puts them into a spec.
    pub fn apply(&self, spec: &mut JobSpec) {
        spec.format = InputFormat::text();
        if let Some(framing) = &self.format {
            spec.format = InputFormat { framing: framing.clone(), ..InputFormat::default() };
        }
        spec.format.lines_per_split = self.records_per_split;
        spec.format.long_records = match self.long_records {
            WithLong::Fail => LongRecords::Fail,
            WithLong::Skip => LongRecords::Skip,
            WithLong::Truncate => LongRecords::Truncate,
        };
        spec.format.recursive = self.recursive;
        spec.format.strip_bom |= self.strip_bom;
        spec.format.keep_compressed = self.keep_compressed;
        if let Some(memory) = self.memory {
            spec.memory_bytes = memory;
        }
        spec.output_codec = self.compress;
        spec.lazy_output = self.lazy_output;
        spec.priority = self.priority.unwrap_or_default();
        spec.failed_maps_percent = self.allow_failed_maps;
        spec.failed_reduces_percent = self.allow_failed_reduces;
    }

    /// The map tasks to run, if not all.
    pub fn only_maps(&self) -> Option<BTreeSet<u32>> {
        (!self.only_maps.is_empty()).then(|| self.only_maps.iter().copied().collect())
    }
}

fn framing(text: &str) -> Result<Framing, String> {
    let (name, argument) = text.split_once(':').unwrap_or((text, ""));
    Ok(match name {
        "lines" if argument.is_empty() => Framing::Line,
        "any-lines" if argument.is_empty() => Framing::AnyLine,
        "prefixed" if argument.is_empty() => Framing::Prefixed,
        "pairs" if argument.is_empty() => Framing::Pairs,
        "whole" if argument.is_empty() => Framing::Whole,
        "delimiter" => Framing::Delimiter(synod_jobs::unescape(argument.as_bytes())?),
        "fixed" => Framing::Fixed(argument.parse().map_err(|_| "fixed:BYTES requires a number")?),
        _ => {
            return Err(
                "expected lines, any-lines, delimiter:TEXT, fixed:BYTES, prefixed, pairs or whole"
                    .to_owned(),
            );
        }
    })
}

fn percent() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(0..=100)
}

fn codec(text: &str) -> Result<Codec, String> {
    let found = Codec::ALL.into_iter().find(|codec| codec.extension() == text);
    found.ok_or_else(|| "expected gz, zst or bz2".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_are_named_as_the_help_says() {
        assert_eq!(framing("lines"), Ok(Framing::Line));
        assert_eq!(framing("any-lines"), Ok(Framing::AnyLine));
        assert_eq!(framing("fixed:100"), Ok(Framing::Fixed(100)));
        let delimiter = |bytes: &[u8]| Ok(Framing::Delimiter(bytes.to_vec()));
        assert_eq!(framing(r"delimiter:\r\n\x00:\\"), delimiter(b"\r\n\0:\\"));
        for wrong in ["", "line", "fixed", "fixed:x", "lines:1", r"delimiter:\q", r"delimiter:\x1"]
        {
            assert!(framing(wrong).is_err(), "{wrong}");
        }
    }
}
