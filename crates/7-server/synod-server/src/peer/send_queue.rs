//! [`SendQueue`]: the frames that one peer's socket has not taken yet.
//!
//! The coordination group's frames overtake those of partitions, and each class keeps its order. Small frames
//! are copied together, so that they share a write. A large one is written from the node's own buffer.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes, BytesMut};
use synod_base::limits::MAX_PEER_FRAME_BYTES;
use synod_base::{MemoryBudget, MemoryUse};
use synod_groups::HOST_FRAME_TAG;

use super::frame::{FRAME_HEADER_BYTES, put_header};

#[derive(Debug)]
pub(super) struct SendQueue {
    memory: MemoryBudget,
    coordination: Class,
    partitions: Class,
    /// What is being written, and cannot be overtaken: `copied`, and then `large_body`.
    copied: BytesMut,
    large_body: Bytes,
    /// The coordination group's bytes that have passed the first frame of `partitions`.
    overtaken_bytes: usize,
}

#[derive(Debug, Default)]
struct Class {
    bodies: VecDeque<Bytes>,
    /// Includes their headers.
    bytes: usize,
}

impl SendQueue {
    pub(super) fn new(memory: MemoryBudget) -> Self {
        let (coordination, partitions, copied, large_body) = Default::default();
        SendQueue { memory, coordination, partitions, copied, large_body, overtaken_bytes: 0 }
    }

    /// Returns false if there is no room for the frame.
    pub(super) fn push(&mut self, body: Bytes) -> bool {
        let class = match body.first() {
            Some(&HOST_FRAME_TAG) => &mut self.partitions,
            _ => &mut self.coordination,
        };
        let (used, bytes) = (self.memory.gauge(MemoryUse::Peers), FRAME_HEADER_BYTES + body.len());
        let has_room = class.bytes < MIN_CLASS_BYTES
            || (class.bytes + bytes <= MAX_CLASS_BYTES
                && used.get() + bytes as u64 <= self.memory.limit_bytes(MemoryUse::Peers));
        if has_room {
            used.add(bytes as u64);
            class.bytes += bytes;
            class.bodies.push_back(body);
        }
        has_room
    }

    /// The bytes to write next; `None` if the queue is empty.
    pub(super) fn front(&mut self) -> Option<[IoSlice<'_>; 2]> {
        while self.large_body.is_empty()
            && self.copied.len() < COPIED_BYTES
            && let Some(body) = self.pop()
        {
            put_header(&mut self.copied, &body);
            match body.len() < COPIED_BYTES {
                true => self.copied.extend_from_slice(&body),
                false => self.large_body = body,
            }
        }
        let parts = [IoSlice::new(&self.copied), IoSlice::new(&self.large_body)];
        (self.size_bytes() > 0).then_some(parts)
    }

    /// The socket has taken this much of [`SendQueue::front`].
    pub(super) fn advance(&mut self, bytes: usize) {
        Buf::chain(&mut self.copied, &mut self.large_body).advance(bytes);
        if self.large_body.is_empty() {
            // An empty slice would keep the allocation.
            self.large_body = Bytes::new();
        }
        self.memory.gauge(MemoryUse::Peers).sub(bytes as u64);
    }

    pub(super) fn clear(&mut self) {
        *self = SendQueue::new(self.memory.clone());
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.coordination.bytes + self.partitions.bytes + self.copied.len() + self.large_body.len()
    }

    fn pop(&mut self) -> Option<Bytes> {
        if self.partitions.bodies.is_empty() {
            return self.coordination.pop();
        }
        if self.overtaken_bytes < MAX_OVERTAKING_BYTES
            && let Some(body) = self.coordination.pop()
        {
            self.overtaken_bytes += body.len();
            return Some(body);
        }
        self.overtaken_bytes = 0;
        self.partitions.pop()
    }
}

impl Drop for SendQueue {
    fn drop(&mut self) {
        self.memory.gauge(MemoryUse::Peers).sub(self.size_bytes() as u64);
    }
}

impl Class {
    fn pop(&mut self) -> Option<Bytes> {
        self.bodies.pop_front().inspect(|body| self.bytes -= FRAME_HEADER_BYTES + body.len())
    }
}

/// A class with less than this takes any frame, so that a slow peer or the other class cannot block it. It
/// also covers the entries and replies that the clients of a node with a small budget have in flight.
const MIN_CLASS_BYTES: usize = 2 * MAX_PEER_FRAME_BYTES;

/// However large the budget, a longer queue would only add delay.
const MAX_CLASS_BYTES: usize = 4 * MAX_PEER_FRAME_BYTES;

/// Then one frame of the partitions passes, so that a flood of keys does not stop their heartbeats.
const MAX_OVERTAKING_BYTES: usize = 1024 * 1024;

const COPIED_BYTES: usize = 32 * 1024;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::frame::put_frame;

    const MIB: usize = 1024 * 1024;

    fn keys(bytes: usize) -> Bytes {
        vec![1; bytes].into()
    }

    fn bulk(bytes: usize) -> Bytes {
        vec![HOST_FRAME_TAG; bytes].into()
    }

    #[test]
    fn coordination_overtakes_whole_frames_of_partitions_but_does_not_starve_them() {
        let frames = [bulk(MIB), bulk(1), bulk(2), keys(3), keys(MIB), keys(5)];
        let memory = MemoryBudget::default();
        let (mut queue, mut written) = (SendQueue::new(memory.clone()), Vec::new());
        let mut write = |queue: &mut SendQueue| {
            let part = queue.front()?.into_iter().find(|part| !part.is_empty())?;
            let count = part.len().min(1000);
            written.extend_from_slice(&part[..count]);
            queue.advance(count);
            Some(())
        };
        for frame in &frames {
            assert!(queue.push(frame.clone()));
            write(&mut queue);
        }
        while write(&mut queue).is_some() {}
        let mut expected = BytesMut::new();
        [0, 3, 4, 1, 5, 2].into_iter().for_each(|at| put_frame(&mut expected, &frames[at]));
        assert!(written == expected);
        assert_eq!(memory.used_bytes(MemoryUse::Peers), 0);
    }

    #[test]
    fn a_slow_peer_fills_the_share_and_blocks_neither_coordination_nor_another_peer() {
        let (memory, frame) =
            (MemoryBudget::new(400_000_000), bulk(1_000_000 - FRAME_HEADER_BYTES));
        let _clients = memory.charge(400_000_000);
        let [mut slow, mut other] = [(); 2].map(|()| SendQueue::new(memory.clone()));
        while slow.push(frame.clone()) {}
        assert_eq!(memory.used_bytes(MemoryUse::Peers), 40_000_000);
        assert!(slow.push(keys(100)) && other.push(frame.clone()));
        assert_eq!(other.front().unwrap()[1].as_ptr(), frame.as_ptr(), "it is not copied");
        slow.clear();
        drop(other);
        assert_eq!(memory.used_bytes(MemoryUse::Peers), 0);
    }
}
