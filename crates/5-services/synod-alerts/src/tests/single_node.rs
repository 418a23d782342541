//! One alert manager, second by second: durations, silences, backoff and limits.

use std::sync::Arc;

use synod_base::{ClusterId, NodeId, Term};
use synod_registry::{Check, Instance, InstanceRecord, Probe, Service};

use super::{at, settings};
use crate::{AlertManager, ConsumerLag, NotificationLog, Round, Settings};

struct SingleNode {
    alert_manager: AlertManager,
    settings: Settings,
    round: Round,
    second: u64,
    answer: Result<(), String>,
    /// Messages that contain this text are rejected.
    rejected: Option<&'static str>,
}

impl SingleNode {
    fn with(keys: &[(&str, &str)]) -> SingleNode {
        let node = NodeId(1);
        let (leader, members) = (Some((Term(1), node)), [(node, "n1".into())].into());
        let round = Round { leader, members, is_current: true, ..Round::default() };
        let alert_manager = AlertManager::new(node, 1, NotificationLog::default());
        SingleNode {
            alert_manager,
            settings: settings(keys),
            round,
            second: 0,
            answer: Ok(()),
            rejected: None,
        }
    }

    fn critical(&mut self, instances: u16) -> &mut SingleNode {
        let mut service = Service::default();
        for port in 0..instances {
            let mut record = InstanceRecord::default();
            record.instance = Instance::new("web", &format!("127.0.0.1:{port}")).unwrap();
            record.instance.checks.push(Check::new("up", Probe::Told));
            service.instances.insert(record.instance.id.clone(), Arc::new(record));
        }
        self.round.services.insert("web".into(), Arc::new(service));
        self
    }

    fn lag(&mut self, records: u64, is_partial: bool) -> &mut SingleNode {
        let lag = ConsumerLag { group: "g".into(), topic: "t".into(), records, is_partial };
        self.alert_manager.on_lag(Some([lag].into()));
        self
    }

    /// Runs for this many seconds, and returns the notifications with their times.
    fn run(&mut self, seconds: u64) -> Vec<String> {
        let mut posted = Vec::new();
        for second in self.second..self.second + seconds {
            let now = at(second * 1_000);
            self.alert_manager.on_round(now, &self.settings, &self.round);
            while let Some(message) = self.alert_manager.next_notification(now, &self.settings) {
                let body = message.body(ClusterId(1), "");
                if self.rejected.is_some_and(|text| body.to_string().contains(text)) {
                    self.alert_manager.on_rejected(now, "400".into());
                    continue;
                }
                posted.push(format!("{second} {}", body["status"].as_str().unwrap()));
                self.alert_manager.on_posted(now, self.answer.clone());
            }
        }
        self.second += seconds;
        posted
    }
}

#[test]
fn a_lag_alert_keeps_its_state_while_the_lag_is_unknown() {
    let mut node = SingleNode::with(&[("rules/r", "lag over 10 for 5m")]);
    assert_eq!(node.lag(10, false).run(400), [""; 0]);
    assert_eq!(node.lag(11, true).run(400), ["700 firing"]);
    assert_eq!(node.lag(0, true).run(10), [""; 0]);
    node.alert_manager.on_lag(None);
    assert_eq!(node.run(10), [""; 0]);
    assert_eq!(node.lag(10, false).run(10), ["820 resolved"]);
}

#[test]
fn a_lag_rule_can_name_a_group_and_a_topic() {
    for (scope, alerts) in [("of g", 1), ("on t", 1), ("of g on t", 1), ("of t", 0), ("on g", 0)] {
        let mut node = SingleNode::with(&[("rules/r", &format!("lag {scope} over 0"))]);
        assert_eq!(node.lag(1, false).run(10).len(), alerts, "{scope}");
    }
}

#[test]
fn a_condition_must_last_without_a_break_and_a_stale_registry_resolves_nothing() {
    let other = ("rules/other", "instance of db critical");
    let mut single_node = SingleNode::with(&[("rules/r", "instance critical for 1m"), other]);
    assert!(
        single_node.critical(1).run(59).is_empty() && single_node.critical(0).run(1).is_empty()
    );
    assert_eq!(single_node.critical(1).run(140), ["120 firing"]);
    single_node.round.is_current = false;
    assert!(single_node.critical(0).run(10).is_empty());
    single_node.round.is_current = true;
    assert_eq!(single_node.run(10), ["210 resolved"]);
}

#[test]
fn a_silence_keeps_back_firing_until_it_ends_but_never_resolved() {
    let rule = ("rules/r", "instance critical");
    let mut single_node = SingleNode::with(&[rule, ("silences/r", "30000")]);
    assert!(single_node.critical(2).run(10).is_empty());
    assert_eq!(single_node.critical(1).run(30), ["30 firing"]);
    single_node.settings = settings(&[rule, ("silences/r", "90000")]);
    assert_eq!(single_node.critical(0).run(100), ["40 resolved"]);
}

#[test]
fn pauses_double_up_to_half_a_minute_and_rounds_end_with_the_last_message() {
    let mut single_node = SingleNode::with(&[("rules/r", "instance critical")]);
    single_node.answer = Err("no".into());
    let tries = [1, 2, 4, 8, 16, 32, 62, 92].map(|second| format!("{second} firing"));
    assert_eq!(single_node.critical(1).run(100), tries);
    (single_node.answer, single_node.settings) = (Ok(()), settings(&[]));
    assert_eq!(single_node.run(100), ["122 firing", "122 resolved"]);
    assert!(!single_node.alert_manager.wants_round(&single_node.settings));
}

#[test]
fn neither_a_mass_failure_nor_a_dead_webhook_makes_it_grow_without_end() {
    let mut single_node = SingleNode::with(&[("rules/r", "instance critical")]);
    assert_eq!(single_node.critical(1_000).run(5).len(), 51);
    assert_eq!(single_node.critical(0).run(5).len(), 51);
    single_node.answer = Err("no".into());
    for instances in [40, 0].repeat(10) {
        single_node.critical(instances).run(1);
    }
    assert_eq!(single_node.alert_manager.overview(at(0), &single_node.settings).unsent, 200);
}

#[test]
fn rejected_alerts_delay_no_other_and_are_delivered_once_the_webhook_takes_them() {
    let mut single_node = SingleNode::with(&[("rules/r", "instance critical")]);
    // The ports 1 and 10 to 19.
    single_node.rejected = Some("127.0.0.1-1");
    assert_eq!(single_node.critical(20).run(100).len(), 9);
    assert_eq!(single_node.critical(21).run(1), ["100 firing"]);
    assert_eq!(single_node.critical(20).run(1), ["101 resolved"]);
    let board = single_node.alert_manager.overview(at(0), &single_node.settings);
    assert_eq!((board.unsent, board.webhook_error.as_deref()), (11, Some("400")));
    single_node.rejected = None;
    assert_eq!(single_node.run(30).len(), 11);
    assert_eq!(
        single_node.alert_manager.overview(at(0), &single_node.settings).webhook_error,
        None
    );
}

#[test]
fn alerts_that_fail_with_any_error_do_not_delay_a_new_one() {
    let mut single_node = SingleNode::with(&[("rules/r", "instance critical")]);
    single_node.answer = Err("500".into());
    single_node.critical(10).run(100);
    single_node.answer = Ok(());
    assert_eq!(single_node.critical(11).run(1), ["100 firing"]);
}

#[test]
fn a_rejected_resolution_does_not_hold_back_the_next_firing_of_its_alert() {
    let mut single_node = SingleNode::with(&[("rules/r", "instance critical")]);
    single_node.rejected = Some("resolved");
    assert_eq!(single_node.critical(1).run(10), ["1 firing"]);
    assert!(single_node.critical(0).run(100).is_empty());
    assert_eq!(single_node.critical(1).run(30).len(), 1);
    assert_eq!(single_node.alert_manager.overview(at(0), &single_node.settings).unsent, 0);
}
