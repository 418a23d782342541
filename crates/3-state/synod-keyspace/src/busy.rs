//! Which calls get `BUSY` while a script runs past `busy-reply-threshold`. The host asks this without the
//! partition, which the script occupies.
//!
//! `BUSY` means that a command was not executed, so a call that may repeat an earlier one keeps waiting.

use bytes::Bytes;
use synod_base::{Decoder, Wire};
use synod_resp::partition::{Answer, BUSY, Batch, Call, Combined, Mode, Request, TxnStep};

/// Whether an encoded [`Call`] may run a script.
#[must_use]
pub fn runs_script(call: &Bytes) -> bool {
    match request(call) {
        Some(Request::Run(batch) | Request::Txn(TxnStep::Run { batch, .. })) => batch.has_script(),
        Some(Request::Combined(Combined { count, all })) => {
            let mut all = Decoder::new(all);
            (0..count).map_while(|_| Batch::take(&mut all).ok()).any(|batch| batch.has_script())
        }
        Some(Request::Uploaded(_)) => true,
        _ => false,
    }
}

/// The encoded [`Answer`] that refuses an encoded [`Call`], unless it must wait.
#[must_use]
pub fn refusal(call: &Bytes) -> Option<Bytes> {
    let refused = Answer::Refused(BUSY.into()).to_bytes();
    match request(call)? {
        Request::Run(Batch {
            is_retry: false,
            mode: Mode::Each | Mode::Exec(_) | Mode::Watch | Mode::LoadForEval,
            ..
        })
        | Request::Txn(TxnStep::Begin | TxnStep::Lend { .. }) => Some(refused),
        Request::Stats(changes) if changes.is_empty() => Some(refused),
        Request::Combined(Combined { count, all }) if count as usize <= all.len() => {
            let all = refused.repeat(count as usize).into();
            Some(Answer::Combined(Combined { count, all }).to_bytes())
        }
        _ => None,
    }
}

fn request(call: &Bytes) -> Option<Request> {
    Call::from_bytes(call.clone()).ok().map(|call| call.request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_found_among_combined_batches() {
        for (last, expected) in [("eval", true), ("get", false)] {
            let batch = |name: &'static str| Batch {
                commands: vec![vec![name.into()]],
                ..Batch::default()
            };
            let all = [batch("set").to_bytes(), batch(last).to_bytes()].concat().into();
            let request = Request::Combined(Combined { count: 2, all });
            assert_eq!(
                runs_script(&Call { partition: 0, partitions: 1, request }.to_bytes()),
                expected
            );
        }
    }

    #[test]
    fn a_batch_that_may_have_run_before_is_not_refused() {
        for (is_retry, mode, is_refused) in
            [(false, Mode::Each, true), (true, Mode::Each, false), (false, Mode::Wait, false)]
        {
            let request = Request::Run(Batch { is_retry, mode, ..Batch::default() });
            let call = Call { partition: 0, partitions: 1, request };
            assert_eq!(refusal(&call.to_bytes()).is_some(), is_refused, "{call:?}");
        }
    }
}
