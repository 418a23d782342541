//! Where this node's memory budget goes, for the page of the nodes.

use synod_base::readable::{count, size};
use synod_base::{MemoryBudget, MemoryUse};
use synod_net::html::Html;

use crate::widgets::{facts, text};

pub(super) fn usage(memory: &MemoryBudget) -> Html {
    let share =
        |of| text(format!("{} of {}", size(memory.used_bytes(of)), size(memory.limit_bytes(of))));
    facts([
        ("Budget", text(size(memory.total_bytes()))),
        ("Block cache", share(MemoryUse::BlockCache)),
        ("Redis cache", share(MemoryUse::CellCache)),
        ("Write buffers", share(MemoryUse::WriteBuffers)),
        ("Retained log", share(MemoryUse::RetainedLog)),
        ("Connections", share(MemoryUse::Connections)),
        ("Peers", share(MemoryUse::Peers)),
        ("Waiting requests", text(memory.waiting_count())),
        ("Refused requests", text(count(memory.refusal_count()))),
        ("Evicted connections", text(count(memory.eviction_count()))),
    ])
}
