//! The cards that show the state of each node after a step.

use synod_base::NodeId;

use super::markup::{escape, role_class};
use crate::narration::{Words, name, value};
use crate::trace::{LOG_START, NodeState, Step};

pub(super) fn cards(words: &Words, step: &Step) -> String {
    step.nodes.iter().map(|node| card(words, node, node.id == step.node)).collect()
}

fn card(words: &Words, node: &NodeState, is_acting: bool) -> String {
    let hard_state = node.memory.hard_state;
    let mut vote = words.hard_state(hard_state);
    if hard_state.voted_for == NodeId::NONE {
        vote += &format!(" (no {})", words.vote);
    }
    let start = format!("<b>{}</b> member list", LOG_START.index);
    let mut log = entry(words, &start, (true, node.role.is_some()));
    for one in &node.memory.log {
        let (index, value, term) = (one.index, escape(&value(one)), one.term);
        let content = format!("<b>{index}</b> {value} <small>{} {term}</small>", words.term);
        log += &entry(words, &content, (node.disk.log.contains(one), index <= node.commit_index));
    }
    format!(
        "<div class='node {class}{acting}'><p><b>{name}</b> <span class='role'>{role}</span>{cut} \
         <span class='vote'>{vote} {durable}</span></p><ol>{log}</ol></div>",
        class = role_class(node),
        acting = if is_acting { " acting" } else { "" },
        name = name(node.id),
        role = words.role(node),
        cut = if node.is_cut_off { " <span class='fault'>cut off</span>" } else { "" },
        durable = durability(hard_state == node.disk.hard_state),
    )
}

fn entry(words: &Words, content: &str, (is_durable, is_committed): (bool, bool)) -> String {
    let (class, mark) = match is_committed {
        true => ("committed", format!(" <small class='chosen'>✓ {}</small>", words.committed)),
        false => ("", String::new()),
    };
    format!("<li class='{class}'>{content}<br>{}{mark}</li>", durability(is_durable))
}

fn durability(is_durable: bool) -> &'static str {
    match is_durable {
        true => "<small>■ durable</small>",
        false => "<small class='volatile'>□ not durable</small>",
    }
}
