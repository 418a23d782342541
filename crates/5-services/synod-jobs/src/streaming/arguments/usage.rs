//! The help, from the table of options.

use super::Help;
use super::options::{OPTIONS, OptionKind};

/// The text of `-help` or `-info`.
pub fn text(help: Help) -> String {
    let mut text = String::from(
        "Usage: synod streaming [generic options] [options]\n\
         Accepts the same arguments as Hadoop Streaming.\n\nOptions:\n",
    );
    list(&mut text, OptionKind::Streaming);
    text.push_str("\nGeneric options:\n");
    list(&mut text, OptionKind::Generic);
    text.push_str("\nSynod-specific options:\n");
    list(&mut text, OptionKind::Own);
    match help {
        Help::Short => text.push_str("\nUse -info for more details.\n"),
        Help::Long => text.push_str(DETAILS),
    }
    text
}

fn list(text: &mut String, kind: OptionKind) {
    for option in OPTIONS.iter().filter(|option| option.kind == kind) {
        let hyphens = if kind == OptionKind::Own { "--" } else { "-" };
        let left = format!("{hyphens}{} {}", option.name, option.value);
        let right = match option.instead {
            Some(instead) => format!("Deprecated: use {instead}"),
            None => option.help.to_owned(),
        };
        text.push_str(&format!("  {:<30} {right}\n", left.trim_end()));
    }
}

const DETAILS: &str = "
Command input and output:
  A mapper reads the lines of its input split. In each line that it prints, the text before the
  first tab is the key. A reducer reads one line per pair (key, tab, value), sorted by key; its
  output is written to part-00000 and so on. A tab is appended to a line that has none.
  Commands are split at spaces, with ' and \" as quotes. No shell is used, so pipes do not work.
  Print `reporter:counter:group,name,1` to stderr to increment a counter, and
  `reporter:status:text` to set the task status.

Common properties (-D name=value; deprecated names are also accepted):
  mapreduce.job.reduces=10                        number of part files
  mapreduce.job.name=..                           display name of the job
  mapreduce.task.timeout=600000                   milliseconds without progress; 0: no timeout
  stream.num.map.output.key.fields=2              the key is the text before the second tab
  stream.map.output.field.separator=,             field separator to use instead of a tab
  mapreduce.partition.keypartitioner.options=-k1,1      with KeyFieldBasedPartitioner
  mapreduce.partition.keycomparator.options=-k2,2nr     with KeyFieldBasedComparator, set by
  mapreduce.job.output.key.comparator.class=KeyFieldBasedComparator
  textinputformat.record.delimiter=..             delimiter of input records
  mapreduce.output.fileoutputformat.compress=true       with ..compress.codec=GzipCodec
  stream.non.zero.exit.is.failure=false           accept any exit code
  mapreduce.input.linerecordreader.line.maxlength=9999  skip longer lines
  synod.streaming.long.records=truncate           truncate them instead, or fail the job (fail)
  mapreduce.map.skip.maxrecords=1                 skip records that the mapper fails on
  synod.streaming.unread.input.is.failure=false   allow a command to stop reading early
  synod.streaming.compatible=false                keep carriage returns, byte order marks and
                                                  the output of a reducer that had no input

Files: -files a.py,words.txt#w puts a.py and w in each task's working directory, which is first on
  the search path. hdfs:// paths are resolved under the directory set in SYNOD_HDFS_ROOT.

Other engines: --on hadoop runs Hadoop's `mapred streaming` (from HADOOP_HOME or PATH) with the
  same arguments. --on spark runs `spark-submit` (from SPARK_HOME, PATH or a Python environment)
  with an equivalent program. Settings that would change the result are rejected with an error
  that names them.

Example:
  synod streaming -files wc.py -input logs/*.gz -output counts \\
    -mapper 'wc.py map' -reducer 'wc.py reduce'
";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_option_is_explained() {
        let text = text(Help::Short);
        for option in OPTIONS {
            assert!(text.contains(&format!("-{} ", option.name)), "{}", option.name);
            assert!(option.instead.is_some() || !option.help.is_empty(), "{}", option.name);
        }
        assert!(super::text(Help::Long).len() > text.len());
        assert!(super::text(Help::Long).lines().all(|line| line.len() <= 110));
    }
}
