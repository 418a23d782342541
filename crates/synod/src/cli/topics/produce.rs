//! `synod topics produce`: appends arguments, or lines of standard input as they arrive.

use std::io::{self, BufRead, BufReader, Write};

use bytes::Bytes;
use clap::{Args, value_parser};
use synod::topics::{Producer, Record, TopicClient, TopicError};
use synod_base::readable::counted;
use tokio::sync::mpsc;

use crate::cli::Outcome;
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
use crate::cli::table::import::encoding::{Decoder, Encoding};

/// Append records to a topic, and create the topic if it does not exist
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod topics produce orders -k ann '2 apples'
  synod topics produce readings --key-separator , < readings.csv
  tail -f app.log | synod topics produce logs")]
pub struct Produce {
    /// Topic name
    topic: String,
    /// One record each [default: the non-empty lines of standard input]
    #[arg(value_name = "VALUE", allow_negative_numbers = true)]
    values: Vec<String>,
    /// Key of all records
    // `--key` is the client's TLS key.
    #[arg(long, short = 'k', value_name = "KEY")]
    record_key: Option<String>,
    /// Split each record into key and value at the first occurrence of this text; \t is a tab
    #[arg(long, value_name = "TEXT", value_parser = separator, conflicts_with = "record_key")]
    key_separator: Option<String>,
    /// Write to this partition [default: chosen by key]
    #[arg(long, value_name = "N", value_parser = value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Character encoding of standard input [default: detected]
    #[arg(long, ignore_case = true)]
    encoding: Option<Encoding>,
    #[command(flatten)]
    cluster: Cluster,
}

/// The records of one read, or why the input ends early.
type Chunk = Result<Vec<Record>, String>;

impl Produce {
    pub async fn run(self) -> Outcome {
        let arguments = self.values.iter().map(|value| self.record(value)).collect::<Chunk>();
        let arguments = arguments.map_err(Failure::WrongUse)?;
        let (client, partition) = (TopicClient::new(self.cluster.connect()?), self.partition);
        client.metadata(&self.topic, true).await?;
        let mut producer = client.producer(&self.topic).await?;
        let (sender, mut receiver) = mpsc::channel(MAX_CHUNKS);
        std::thread::Builder::new().name("stdin".into()).spawn(move || {
            let send = |chunk| drop(sender.blocking_send(chunk));
            send(if arguments.is_empty() { self.read_lines(send) } else { Ok(arguments) });
        })?;
        let (mut chunks, mut count) = (Vec::new(), 0);
        let produced = |count| format!("produced {}", counted(count, "record"));
        while receiver.recv_many(&mut chunks, MAX_CHUNKS).await > 0 {
            let problem = chunks.pop_if(|chunk| chunk.is_err());
            let records = Vec::from_iter(chunks.drain(..).flatten().flatten());
            let length = records.len();
            match write(&mut producer, partition, records).await.map_err(Failure::from) {
                Err(Failure::Failed(why)) if count + length > 1 => {
                    let rest = format!("and possibly some of the next {length}");
                    return Err(Failure::Failed(format!("{why}; {}, {rest}", produced(count))));
                }
                result => result?,
            }
            count += length;
            if let Some(Err(why)) = problem {
                return Err(Failure::Failed(format!("{why}; {} before it", produced(count))));
            }
        }
        Ok(writeln!(io::stdout(), "{}", produced(count))?)
    }

    /// Sends all lines before the first invalid one. They end with LF, CRLF or CR.
    fn read_lines(&self, send: impl Fn(Chunk)) -> Chunk {
        let mut input = BufReader::with_capacity(CHUNK_BYTES, io::stdin());
        let (mut bytes, mut decoder, mut line) = (Vec::new(), None, Line::default());
        loop {
            let read = input.fill_buf().map_err(|error| format!("cannot read input: {error}"))?;
            let (length, is_last) = (read.len(), read.is_empty());
            bytes.extend_from_slice(read);
            input.consume(length);
            let decoder = match &mut decoder {
                Some(decoder) => decoder,
                None if bytes.len() < MAGIC_BYTES && !bytes.contains(&b'\n') && !is_last => {
                    continue;
                }
                None => decoder.insert(Decoder::new(&bytes, self.encoding, false)?),
            };
            let (mut text, mut records) = (String::new(), Vec::new());
            let decoded = decoder.decode(&bytes, is_last, &mut text);
            if is_last && decoded.is_ok() {
                text.push('\n');
            }
            let split = text.split_inclusive(['\n', '\r']).try_for_each(|piece| {
                line.push(piece, |line| self.record(line).map(|record| records.push(record)))
            });
            send(Ok(records));
            let used =
                split.and(decoded).map_err(|why| format!("line {}: {why}", line.index + 1))?;
            bytes.drain(..used);
            if is_last {
                return Ok(Vec::new());
            }
        }
    }

    fn record(&self, text: &str) -> Result<Record, String> {
        let (key, value) = match &self.key_separator {
            None => (self.record_key.as_deref(), text),
            Some(separator) => match text.split_once(separator) {
                Some((key, value)) => (Some(key).filter(|key| !key.is_empty()), value),
                None => return Err(format!("the key separator {separator:?} is missing")),
            },
        };
        let copy = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        Ok(Record { key: key.map(copy), value: Some(copy(value)), ..Record::default() })
    }
}

/// The line that is being read.
#[derive(Default)]
struct Line {
    text: String,
    index: usize,
    follows_cr: bool,
}

impl Line {
    /// Appends a piece. If that completes a non-empty line, passes it to `complete`.
    fn push(
        &mut self,
        piece: &str,
        complete: impl FnOnce(&str) -> Result<(), String>,
    ) -> Result<(), String> {
        if std::mem::replace(&mut self.follows_cr, piece.ends_with('\r')) && piece == "\n" {
            return Ok(());
        }
        self.text.push_str(piece.trim_end_matches(['\n', '\r']));
        if self.text.len() > MAX_LINE_BYTES {
            return Err("it exceeds the limit of 10 MiB".into());
        }
        if piece.ends_with(['\n', '\r']) {
            // Concatenated files have a byte order mark each.
            let line = self.text.trim_start_matches('\u{feff}');
            if !line.is_empty() {
                complete(line)?;
            }
            self.text.clear();
            self.index += 1;
        }
        Ok(())
    }
}

async fn write(
    producer: &mut Producer,
    partition: Option<i32>,
    records: Vec<Record>,
) -> Result<(), TopicError> {
    for record in records {
        match partition {
            Some(partition) => producer.send_to(partition, record).await?,
            None => producer.send(record).await?,
        }
    }
    producer.flush().await
}

pub(super) fn separator(text: &str) -> Result<String, &'static str> {
    if text.is_empty() { Err("it must not be empty") } else { Ok(text.replace("\\t", "\t")) }
}

const CHUNK_BYTES: usize = 64 * 1024;
/// Read ahead while a write is in flight.
const MAX_CHUNKS: usize = 8;
/// Enough to detect the encoding or a file type.
const MAGIC_BYTES: usize = 8;
const MAX_LINE_BYTES: usize = 10 * 1024 * 1024;
