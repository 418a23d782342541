//! `synod txn`: etcdctl's way to write a transaction, read from standard input. The grammar is in
//! `grammar.rs`.

mod grammar;

pub use grammar::word;

use std::io::Write;

use clap::Args;
use synod::client::Kv;
use synod::kv::{TxnOpResult, TxnResult};

use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::{Outcome, output, stdin};

/// Atomically compare and write keys; reads the transaction from standard input
#[derive(Args, Debug)]
#[command(
    after_help = r#"A transaction has three sections separated by empty lines: the comparisons, the operations
to run if they are all true, and the operations to run otherwise.
  value("KEY") = "TEXT"     also version, create, mod, lease; also !=, <, >
  put KEY VALUE [--lease ID]
  get KEY [END] [--prefix] [--limit N]
  del KEY [END] [--prefix]

Example:
  synod txn <<'END'
  version("greeting") = "0"

  put greeting "hello, world"

  get greeting
  END"#
)]
pub struct Txn {
    /// Exit with 3 if a comparison is false
    #[arg(long)]
    exit_code: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl Txn {
    pub fn run(self) -> Outcome {
        let text = stdin::read("the transaction text", MAX_TEXT_BYTES)?;
        let request = grammar::transaction(stdin::text(&text)?).map_err(Failure::WrongUse)?;
        block_on(async move {
            let (_, result) = self.cluster.connect()?.txn(request).await?;
            let mut out = std::io::BufWriter::new(std::io::stdout().lock());
            let printed = print_result(&mut out, &result).and_then(|()| out.flush());
            match self.exit_code && !result.succeeded {
                true => Err(Failure::FALSE_CONDITION),
                false => Ok(printed?),
            }
        })
    }
}

fn print_result(out: &mut impl Write, result: &TxnResult) -> std::io::Result<()> {
    writeln!(out, "{}", if result.succeeded { "SUCCESS" } else { "FAILURE" })?;
    for response in &result.responses {
        writeln!(out)?;
        match response {
            TxnOpResult::Range(found) => {
                for kv in &found.kvs {
                    output::print_key_value(out, kv, true)?;
                }
            }
            TxnOpResult::Put { .. } => writeln!(out, "OK")?,
            TxnOpResult::DeleteRange { deleted, .. } => writeln!(out, "{deleted}")?,
            TxnOpResult::Txn(inner) => print_result(out, inner)?,
        }
    }
    Ok(())
}

/// Room for the largest request with every byte escaped, and for the syntax around it.
const MAX_TEXT_BYTES: usize = 2 * stdin::MAX_REQUEST_BYTES + 1024 * 1024;
