//! [`Partition`]: a real keyspace leader and its storage. The caller decides when patches are committed.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use fastrand::Rng;
use synod_base::{LogIndex, LogStart, NodeId, ProposalId, Term, Wire};
use synod_keyspace::{Answered, Cells, Leader, adapt_restored};
use synod_redis::sites::SiteError;
use synod_resp::Reply;
use synod_resp::partition::{Answer, Batch, Call, Request, Ticket};
use synod_resp::sites::{LinkId, SiteRequest, SiteResponse};
use synod_storage::engine::{Engine, MemoryEngine, Space, WriteBatch};

pub(crate) struct Partition {
    /// The partition's index, and the number of partitions.
    place: (u32, u32),
    batch_rows: usize,
    engine: Arc<dyn Engine>,
    leader: Leader,
    cells: Cells,
    position: LogStart,
    calls: u64,
    rng: Rng,
}

/// The output of the leader.
pub(crate) struct Turn {
    pub patch: Vec<Bytes>,
    /// With the numbers of their calls.
    pub answers: Vec<(u64, Answer)>,
}

/// A copy of the committed state.
#[derive(Clone)]
pub(super) struct Files(Vec<(Vec<u8>, Vec<u8>)>);

impl Partition {
    pub fn new(place: (u32, u32), batch_rows: usize, mut rng: Rng, now_ms: u64) -> Self {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new());
        let position = LogStart { index: LogIndex(0), term: Term(1) };
        let (leader, cells) = open(&engine, position, batch_rows, rng.u64(..), now_ms);
        Partition { place, batch_rows, engine, leader, cells, position, calls: 0, rng }
    }

    /// Queues a request, and returns the number of the call.
    pub fn send(&mut self, request: SiteRequest) -> u64 {
        self.enqueue(Request::Site(Box::new(request)))
    }

    /// Queues commands that are separated by `;`, and returns the number of the call.
    pub fn send_commands(&mut self, db: u32, text: &str) -> u64 {
        let word = |word: &str| Bytes::copy_from_slice(word.as_bytes());
        let commands = text.split(';').map(|line| line.split(' ').map(word).collect()).collect();
        let ticket = Ticket { lane: 0, number: self.calls + 1 };
        self.enqueue(Request::Run(Batch { ticket, db, commands, ..Batch::default() }))
    }

    pub(super) fn has_staged(&mut self, link: LinkId, (db, name): (u32, &'static str)) -> bool {
        self.leader.has_staged(link, &(db, name.into())).expect(INTACT)
    }

    pub fn is_due(&self, now_ms: u64) -> bool {
        self.leader.is_due(now_ms)
    }

    pub fn turn(&mut self, now_ms: u64) -> Turn {
        let output = self.leader.turn(now_ms, false, FRAGMENT_BYTES).expect(INTACT);
        let decode = |Answered { id, bytes, .. }| {
            (id.counter, Answer::from_bytes(bytes).expect("the leader encodes answers"))
        };
        Turn { patch: output.patch, answers: output.answers.into_iter().map(decode).collect() }
    }

    pub fn commit(&mut self, patch: &[Bytes]) {
        for fragment in patch {
            self.position.index.0 += 1;
            self.cells.apply(self.position, fragment).expect(INTACT);
        }
        if !patch.is_empty() && self.rng.u32(..PATCHES_PER_FLUSH) == 0 {
            self.flush();
        }
    }

    /// The new leader has only the committed patches.
    pub fn change_leader(&mut self, now_ms: u64) {
        self.flush();
        self.start_term(now_ms);
    }

    pub(super) fn copy_files(&mut self) -> Files {
        self.flush();
        let mut pairs = Vec::new();
        let mut add = |key: &[u8], value: &[u8]| {
            pairs.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        };
        self.engine.scan(Space::Data, &[], None, &mut add).expect(INTACT);
        Files(pairs)
    }

    /// Starts from an older copy, either as a restore does or without adapting it.
    pub(super) fn replace_files(&mut self, files: Files, is_restore: bool, now_ms: u64) {
        self.engine = Arc::new(MemoryEngine::new());
        let mut batch = WriteBatch::default();
        for (key, value) in files.0 {
            batch.put(Space::Data, key, value);
        }
        self.engine.write(batch).expect(INTACT);
        if is_restore {
            let (mut batch, first_id) = (WriteBatch::default(), self.position.term.0 << 32);
            adapt_restored(&*self.engine, self.position.index, first_id, &mut batch).expect(INTACT);
            self.engine.write(batch).expect(INTACT);
        }
        self.start_term(now_ms);
    }

    /// Decodes the answer to [`Partition::send`].
    pub fn response(answer: Answer) -> Result<SiteResponse, SiteError> {
        match answer {
            Answer::Site(response) => Ok(*response),
            Answer::Refused(why) => Err(SiteError::Refused(String::from_utf8_lossy(&why).into())),
            other => panic!("{other:?} is no answer to a site request"),
        }
    }

    /// Decodes the answer to [`Partition::send_commands`].
    pub fn replies(answer: Answer) -> Vec<Reply> {
        let Answer::Executed(executed) = answer else { panic!("commands gave {answer:?}") };
        let (mut rest, mut replies) = (&executed.replies[..], Vec::new());
        while let Some((reply, length)) = Reply::decode(rest).expect("it is RESP") {
            replies.push(reply);
            rest = &rest[length..];
        }
        replies
    }

    fn enqueue(&mut self, request: Request) -> u64 {
        self.calls += 1;
        let id = ProposalId { node: NODE, start_number: 1, counter: self.calls };
        let (partition, partitions) = self.place;
        assert!(self.leader.take(id, Call { partition, partitions, request }.to_bytes()));
        self.calls
    }

    fn start_term(&mut self, now_ms: u64) {
        self.position.term.0 += 1;
        (self.leader, self.cells) =
            open(&self.engine, self.position, self.batch_rows, self.rng.u64(..), now_ms);
    }

    fn flush(&mut self) {
        let mut batch = WriteBatch::default();
        self.cells.write(true, &mut batch);
        self.engine.write(batch).expect(INTACT);
        self.engine.persist().expect(INTACT);
        self.leader.on_stored(self.cells.stored_patches());
    }
}

impl Turn {
    /// Removes the answer to a call that the leader does not hold open.
    pub fn take_answer(&mut self, call: u64) -> Answer {
        let index = self.answers.iter().position(|answer| answer.0 == call);
        self.answers.remove(index.expect("the call is answered in its turn")).1
    }
}

fn open(
    engine: &Arc<dyn Engine>,
    at: LogStart,
    batch_rows: usize,
    seed: u64,
    now_ms: u64,
) -> (Leader, Cells) {
    let mut leader = Leader::new(engine.clone(), NODE, at.term.0, seed, now_ms).expect(INTACT);
    leader.limit_batch_rows(batch_rows);
    (leader, Cells::load(engine.clone(), at, seed).expect(INTACT))
}

const NODE: NodeId = NodeId(1);
const FRAGMENT_BYTES: usize = 1024;
const PATCHES_PER_FLUSH: u32 = 40;
const INTACT: &str = "the engine is in memory and its records are intact";
