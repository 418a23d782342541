//! [`Partition`]: a leader whose patches are committed at once, and go the whole way into an engine.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use crate::{Answered, Cells, Leader};
use bytes::Bytes;
use synod_base::{FormatVersion, LogIndex, LogStart, NodeId, ProposalId, Term, Wire};
use synod_resp::partition::{Answer, Batch, Call, Listen, Request, TermSeq, Topic};
use synod_resp::{Protocol, Reply};
use synod_storage::engine::{Engine, MemoryEngine, Space, WriteBatch};

use crate::tests::{EVENT_CHANNELS, EVENT_CLASSES};

const NODE: NodeId = NodeId(1);
const PIECE_BYTES: usize = 16 * 1024;

pub struct Partition {
    /// Commands go in one like this.
    pub batch: Batch,
    pub wall_clock_ms: u64,
    pub is_disk_full: bool,
    /// Channels and texts.
    pub events: Vec<[Bytes; 2]>,
    engine: Arc<dyn Engine>,
    leader: Leader,
    cells: Cells,
    position: LogStart,
    calls: u64,
    mailbox: Option<(TermSeq, u64)>,
    /// Answers to calls other than the last, by the number of the call.
    late: BTreeMap<u64, Answer>,
}

impl Partition {
    pub fn new(protocol: Protocol, wall_clock_ms: u64) -> Self {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::new());
        let position = LogStart { index: LogIndex(0), term: Term(1) };
        let mut partition = Partition {
            batch: Batch { protocol, ..Batch::default() },
            wall_clock_ms,
            is_disk_full: false,
            events: Vec::new(),
            leader: Leader::new(engine.clone(), NODE, 1, 1, wall_clock_ms).unwrap(),
            cells: Cells::load(engine.clone(), position, 1).unwrap(),
            engine,
            position,
            calls: 0,
            mailbox: None,
            late: BTreeMap::new(),
        };
        partition
            .request(Request::Stats(vec![("notify-keyspace-events".into(), EVENT_CLASSES.into())]));
        partition
    }

    pub fn run(&mut self, words: &[Bytes]) -> Reply {
        self.batch.ticket.number += 1;
        let mut request =
            Request::Run(Batch { commands: vec![words.to_vec()], ..self.batch.clone() });
        let mut bytes = Vec::new();
        loop {
            let Answer::Executed(executed) = self.request(request) else {
                panic!("{words:?} has not run")
            };
            bytes.extend_from_slice(&executed.replies);
            if !executed.has_more {
                return Reply::decode(&bytes).unwrap().unwrap().0;
            }
            request = Request::More { ticket: self.batch.ticket, from: bytes.len() as u64 };
        }
    }

    /// Offers the commands as a connection on the leader's node does, and returns how many have run.
    pub fn run_directly(&mut self, commands: Vec<Vec<Bytes>>) -> u32 {
        self.batch.ticket.number += 1;
        let request = Request::Run(Batch { commands, ..self.batch.clone() });
        let call = Call { partition: 0, partitions: 1, request };
        let id = ProposalId { node: NODE, start_number: 1, counter: 0 };
        let executed = self.leader.execute_directly(id, &call, self.wall_clock_ms);
        executed.map_or(0, |executed| executed.count)
    }

    /// A number of `INFO`.
    pub fn info(&mut self, field: &str) -> u64 {
        let Answer::Stats(stats) = self.request(Request::Stats(Vec::new())) else {
            panic!("the leader has sent no statistics")
        };
        stats.counts.iter().find(|(name, _)| name == field).unwrap().1
    }

    /// `CONFIG SET`.
    pub fn configure(&mut self, name: &str, value: &str) {
        let answer = self.request(Request::Stats(vec![(name.into(), value.into())]));
        assert!(matches!(answer, Answer::Stats(_)), "{answer:?}");
    }

    /// Runs a command once, and returns whether it must be repeated.
    pub fn is_paused(&mut self, words: &[Bytes]) -> bool {
        self.batch.ticket.number += 1;
        let batch = Batch { commands: vec![words.to_vec()], ..self.batch.clone() };
        self.request(Request::Run(batch)) == Answer::Paused
    }

    pub fn on_format(&mut self, format: FormatVersion) {
        self.leader.on_format(format);
    }

    pub fn limit_merge_rows(&mut self, rows: usize) {
        self.leader.limit_merge_rows(rows);
    }

    pub fn limit_batch_rows(&mut self, rows: usize) {
        self.leader.limit_batch_rows(rows);
    }

    /// The new one has only what is in the engine.
    pub fn change_leader(&mut self) {
        self.write(true);
        self.position.term.0 += 1;
        let term = self.position.term.0;
        self.cells = Cells::load(self.engine.clone(), self.position, term).unwrap();
        self.leader =
            Leader::new(self.engine.clone(), NODE, term, term, self.wall_clock_ms).unwrap();
        self.mailbox = None;
        self.request(Request::Stats(Vec::new()));
    }

    /// A copy of the state, as a backup has it.
    pub fn backup(&mut self) -> Arc<dyn Engine> {
        self.write(true);
        let (copy, mut batch) = (MemoryEngine::new(), WriteBatch::default());
        let mut put = |key: &[u8], cell: &[u8]| {
            batch.put(Space::Data, key.to_vec(), cell.to_vec());
            ControlFlow::Continue(())
        };
        self.engine.scan(Space::Data, &[], None, &mut put).unwrap();
        copy.write(batch).unwrap();
        Arc::new(copy)
    }

    /// What the engine has when the sweep is through, and what the cells say that they have.
    pub fn bytes_at_rest(&mut self) -> (usize, u64) {
        for _ in 0..2000 {
            self.wall_clock_ms += 100;
            self.turn();
        }
        self.write(true);
        let mut bytes = 0;
        let mut count = |key: &[u8], cell: &[u8]| {
            bytes += key.len() + cell.len();
            ControlFlow::Continue(())
        };
        self.engine.scan(Space::Data, &[], None, &mut count).unwrap();
        (bytes, self.cells.size().1)
    }

    pub fn request(&mut self, request: Request) -> Answer {
        let topic = self.mailbox.is_none().then(|| (Topic::Pattern(EVENT_CHANNELS.into()), 1));
        let (number, mailbox, topics) = (self.calls, self.mailbox, Vec::from_iter(topic));
        for request in
            [Request::Listen(Listen { number, mailbox, resume_after: None, topics }), request]
        {
            self.send(request);
        }
        self.turn().expect("it is answered in one turn")
    }

    /// Makes a call that may have to wait, and returns its number.
    pub fn send(&mut self, request: Request) -> u64 {
        self.calls += 1;
        let id = ProposalId { node: NODE, start_number: 1, counter: self.calls };
        assert!(self.leader.take(id, Call { partition: 0, partitions: 1, request }.to_bytes()));
        self.calls
    }

    /// Runs a turn, and returns the answer to that call if there is one by now.
    pub fn answer_to(&mut self, call: u64) -> Option<Answer> {
        let last = self.turn().filter(|_| call == self.calls);
        last.or_else(|| self.late.remove(&call))
    }

    /// Gives the answer to the last call.
    fn turn(&mut self) -> Option<Answer> {
        let output = self.leader.turn(self.wall_clock_ms, self.is_disk_full, PIECE_BYTES).unwrap();
        for piece in output.patch {
            self.position.index.0 += 1;
            self.cells.apply(self.position, &piece).unwrap();
        }
        if self.cells.tick() {
            self.write(false);
        }
        let mut last = None;
        for Answered { id, bytes, .. } in output.answers {
            match Answer::from_bytes(bytes).unwrap() {
                Answer::Messages { mailbox, messages, .. } => {
                    self.mailbox = Some(mailbox);
                    self.events.extend(messages.into_iter().map(|one| [one.channel, one.text]));
                }
                answer if id.counter == self.calls => last = Some(answer),
                answer => drop(self.late.insert(id.counter, answer)),
            }
        }
        last
    }

    fn write(&mut self, all: bool) {
        let mut batch = WriteBatch::default();
        self.cells.write(all, &mut batch);
        self.engine.write(batch).unwrap();
        self.engine.persist().unwrap();
        self.leader.on_stored(self.cells.stored_patches());
    }
}
