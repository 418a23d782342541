//! Runs every scenario with many seeds, and compares what the text says with what was on the disks.

use synod_base::{ConsensusProtocol, Entry, NodeId};
use synod_consensus::Role;

use crate::trace::{Event, Step, Trace};
use crate::{DEFAULT_SEED, Fault, Scenario, Value, run, to_html, to_text};

#[test]
fn every_run_ends_with_the_value_chosen_once_and_durable_on_all_nodes() {
    for trace in FAULTS.into_iter().flat_map(traces) {
        let (scenario, nodes) = (&trace.scenario, trace.final_nodes());
        assert_eq!(nodes.len(), 3 + usize::from(scenario.has_observer));
        for node in nodes {
            assert_eq!(node.disk.log, nodes[0].disk.log, "{scenario:?}");
            assert_eq!(node.commit_index, node.disk.last().index, "{scenario:?}");
        }
        let values = nodes[0].disk.log.iter().filter(|entry| !entry.payload.is_empty());
        assert_eq!(Vec::from_iter(values.map(|entry| &entry.payload)), [VALUE], "{scenario:?}");
        let word = by_protocol(&trace, "committed", "chosen");
        let text = to_text(&trace);
        let result = text.rsplit("\n\n").next().unwrap();
        assert!(result.starts_with(&format!("\"{VALUE}\" is {word}")), "{text}");
    }
}

#[test]
fn the_same_seed_gives_the_same_output_and_seeds_differ() {
    for trace in FAULTS.into_iter().flat_map(traces).step_by(7) {
        let again = run(&trace.scenario);
        assert_eq!((to_text(&trace), to_html(&trace)), (to_text(&again), to_html(&again)));
        let other = run(&Scenario { seed: trace.scenario.seed + 1, ..trace.scenario.clone() });
        assert_ne!(trace.steps, other.steps);
    }
}

#[test]
fn every_reason_for_a_commit_names_a_majority_of_voters_that_has_the_entry_on_disk() {
    for trace in FAULTS.into_iter().flat_map(traces) {
        let mut explained = Vec::new();
        for (step, text) in printed_steps(&trace) {
            let Some((_, reason)) = text.split_once(" knows that entry ") else { continue };
            let index: u64 = reason.split(' ').next().unwrap().parse().unwrap();
            let leader = step.state_of(step.node);
            let entry = leader.memory.log.iter().find(|entry| entry.index.0 == index).unwrap();
            let holders = nodes_between(reason, "it is durable on ", ", a majority");
            assert!(holders.len() >= 2 && reason.contains(&format!("({} of 3", holders.len())));
            for holder in holders.into_iter().map(|holder| step.state_of(holder)) {
                assert!(holder.is_voter && holder.disk.log.contains(entry), "{text}");
            }
            assert_eq!(entry.term, leader.disk.hard_state.term, "{text}");
            explained.push(entry.index);
        }
        assert_eq!(explained.last(), Some(&trace.final_nodes()[0].commit_index));
    }
}

#[test]
fn every_new_leader_is_explained_by_a_majority_of_durable_votes() {
    for trace in FAULTS.into_iter().flat_map(traces) {
        let phrase = by_protocol(&trace, "with the votes of ", "with the promises of ");
        let mut elections = printed_steps(&trace);
        elections.retain(|(_, text)| text.contains(phrase));
        assert!(!elections.is_empty());
        for (step, text) in elections {
            let (voters, leader) = (nodes_between(&text, phrase, " ("), step.state_of(step.node));
            assert!(voters.len() >= 2, "{text}");
            for voter in voters {
                assert_eq!(step.state_of(voter).disk.hard_state, leader.disk.hard_state, "{text}");
            }
        }
    }
}

#[test]
fn a_crashed_leader_loses_the_value_in_flight_and_gets_it_from_the_next_leader() {
    for trace in traces(Some(Fault::Crash)) {
        let (proposal, restart) = (first(&trace, Event::Propose), first(&trace, Event::Restart));
        let (before, after) = (proposal.state_of(proposal.node), restart.state_of(proposal.node));
        assert_eq!((before.role, after.role), (Some(Role::Leader), Some(Role::Follower)));
        assert_eq!(after.memory, before.disk);
        assert!(!after.memory.log.contains(proposed(proposal)));
        assert!(trace.final_nodes().iter().all(|node| node.disk.log.contains(proposed(proposal))));
        assert!(
            mentions(&trace, "which was not durable") && mentions(&trace, "Everything before it")
        );
    }
}

#[test]
fn with_the_default_seed_a_node_without_the_value_is_refused_in_raft_and_fetches_it_in_paxos() {
    let [raft, paxos] =
        ConsensusProtocol::ALL.map(|one| run(&scenario(one, DEFAULT_SEED, Some(Fault::Crash))));
    assert!(mentions(&raft, "refuses, because its own log is more up to date"));
    assert!(mentions(&paxos, "sends Fetch("));
}

#[test]
fn with_the_default_seed_a_run_without_faults_is_short() {
    for protocol in ConsensusProtocol::ALL {
        let text = to_text(&run(&scenario(protocol, DEFAULT_SEED, None)));
        assert_eq!(text.matches("reaches its election timeout").count(), 1, "{text}");
        assert!(text.lines().count() < 100, "{text}");
    }
}

#[test]
fn the_value_of_a_leader_that_is_cut_off_is_durable_but_never_chosen_and_is_overwritten() {
    for trace in traces(Some(Fault::Partition)) {
        let proposal = first(&trace, Event::Propose);
        let (old_leader, entry) = (proposal.node, proposed(proposal));
        assert!(first(&trace, Event::Reconnect).state_of(old_leader).disk.log.contains(entry));
        for node in trace.steps.iter().flat_map(|step| &step.nodes) {
            let is_harmless = node.id == old_leader && node.commit_index < entry.index;
            assert!(is_harmless || !node.memory.log.contains(entry), "{:?}", trace.scenario);
        }
        assert!(mentions(&trace, "discards entry 3 (\"goodbye\""));
        assert!(mentions(&trace, &format!("it was durable only on n{old_leader}.")));
    }
}

#[test]
fn in_a_duel_two_nodes_campaign_in_one_term_and_only_one_leads() {
    for trace in traces(Some(Fault::Duel)) {
        let is_duel = |step: &&Step| {
            step.nodes.iter().filter(|node| node.role == Some(Role::Candidate)).count() == 2
        };
        let duel = trace.steps.iter().find(is_duel).unwrap();
        let terms = duel.nodes.iter().filter(|node| node.role == Some(Role::Candidate));
        assert_eq!(Vec::from_iter(terms.map(|node| node.memory.hard_state.term.0)), [2, 2]);
        for step in &trace.steps {
            assert!(step.nodes.iter().filter(|node| node.role == Some(Role::Leader)).count() < 2);
        }
        assert!(mentions(&trace, "refuses, because it has given its"));
    }
}

#[test]
fn each_protocol_is_described_in_its_own_words() {
    for trace in FAULTS.into_iter().flat_map(traces) {
        // The title names the fault, in the same words for both protocols.
        let text = to_text(&trace).split_once('\n').unwrap().1.to_lowercase();
        let raft = ["term", "vote", "commit", "follower", "candidate", "observer"];
        let paxos = ["ballot", "promise", "chosen", "acceptor", "proposer", "learner"];
        let (own, foreign) = by_protocol(&trace, (raft, paxos), (paxos, raft));
        assert!(own[..5].iter().all(|word| text.contains(word)), "{text}");
        assert!(!trace.scenario.has_observer || text.contains(&format!("n4  {}", own[5])));
        assert_eq!(foreign.iter().find(|word| text.contains(**word)), None, "{text}");
    }
}

#[test]
fn a_heartbeat_is_shown_only_if_it_has_an_effect_and_the_output_says_so() {
    for trace in traces(Some(Fault::Partition)) {
        let mut heartbeats = printed_steps(&trace);
        heartbeats.retain(|(_, text)| text.contains("receives Heartbeat"));
        assert!(!heartbeats.is_empty() && trace.omitted_message_count() > 0);
        assert!(heartbeats.iter().all(|(_, text)| !text.contains("has nothing new to do")));
        assert!(mentions(&trace, "are left out unless they have an effect"));
    }
}

#[test]
fn a_value_stays_text_in_the_terminal_and_on_the_page() {
    let value = "</script><b>&\"it's\"  \u{1b}[2J\n\u{202e}ü".parse().unwrap();
    let trace = run(&Scenario { value, ..scenario(ConsensusProtocol::Raft, 1, None) });
    let (text, page) = (to_text(&trace), to_html(&trace));
    assert!(text.contains(r#""</script><b>&\"it's\"  \u{1b}[2J\n\u{202e}ü" is committed"#));
    assert!(page.contains(r#""&lt;/script&gt;&lt;b&gt;&amp;\"it's\"  \u{1b}[2J\n\u{202e}ü""#));
    assert_eq!(page.matches("</script>").count(), 1);
    assert!(!text.contains(['\u{1b}', '\u{202e}']) && !page.contains(['\u{1b}', '\u{202e}']));
}

#[test]
fn a_value_must_be_short_and_not_empty() {
    let is_valid = |chars| "ü".repeat(chars).parse::<Value>().is_ok();
    assert_eq!([0, 1, 40, 41].map(is_valid), [false, true, true, false]);
}

const VALUE: &str = "hello world";
const SEEDS: u64 = 40;
const FAULTS: [Option<Fault>; 4] =
    [None, Some(Fault::Crash), Some(Fault::Partition), Some(Fault::Duel)];

fn scenario(protocol: ConsensusProtocol, seed: u64, fault: Option<Fault>) -> Scenario {
    let has_observer = seed % 3 == 1;
    Scenario { protocol, seed, fault, value: VALUE.parse().unwrap(), has_observer }
}

fn traces(fault: Option<Fault>) -> impl Iterator<Item = Trace> {
    let of_seed = move |seed| ConsensusProtocol::ALL.map(|one| run(&scenario(one, seed, fault)));
    (0..SEEDS).flat_map(of_seed)
}

fn by_protocol<T>(trace: &Trace, raft: T, paxos: T) -> T {
    if trace.scenario.protocol == ConsensusProtocol::Raft { raft } else { paxos }
}

fn first(trace: &Trace, event: Event) -> &Step {
    trace.steps.iter().find(|step| step.event == event).unwrap()
}

fn proposed(proposal: &Step) -> &Entry {
    proposal.state_of(proposal.node).memory.log.last().unwrap()
}

fn mentions(trace: &Trace, phrase: &str) -> bool {
    Vec::from_iter(to_text(trace).split_whitespace()).join(" ").contains(phrase)
}

/// Each step after the start, with its text on one line.
fn printed_steps(trace: &Trace) -> Vec<(&Step, String)> {
    let text = to_text(trace);
    let lines = text.lines().skip_while(|line| !line.starts_with("step ")).skip(1);
    let mut steps: Vec<(&Step, String)> = Vec::new();
    for line in lines.take_while(|line| !line.starts_with("On disk")) {
        match line.get(..4).and_then(|number| number.trim().parse::<usize>().ok()) {
            Some(number) => steps.push((&trace.steps[number], line.to_owned())),
            None => steps.last_mut().unwrap().1 += &format!(" {}", line.trim()),
        }
    }
    assert_eq!(steps.len(), trace.steps.len() - 1);
    steps
}

fn nodes_between(text: &str, start: &str, end: &str) -> Vec<NodeId> {
    let names = text.split_once(start).unwrap().1.split_once(end).unwrap().0;
    names.chars().filter_map(|c| c.to_digit(10)).map(|id| NodeId(id.into())).collect()
}
