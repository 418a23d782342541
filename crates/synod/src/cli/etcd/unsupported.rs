//! The etcd settings that `synod etcd` has no field for.
//!
//! A setting that tunes a feature that Synod lacks causes a warning. One that asks for what a node always
//! does is accepted. One is rejected if ignoring it would make the node behave differently than the operator
//! expects.

use std::ffi::OsStr;
use std::io::Write;

use super::Failure;
use super::settings::{Setting, switch};

/// Warns of a setting that has no effect, or rejects it.
pub fn warn_or_reject(setting: &Setting) -> Result<(), Failure> {
    let value = setting.value.as_deref().unwrap_or(OsStr::new("true"));
    if setting.flag == GATES {
        return gates(setting, value);
    }
    let Some((_, _, meaning)) = find(&setting.flag) else {
        if setting.flag.starts_with(EXPERIMENTAL) {
            return Err(refused(setting, value));
        }
        _ = writeln!(
            std::io::stderr(),
            "synod: ignoring {}: not a known etcd setting",
            setting.written
        );
        return Ok(());
    };
    match meaning {
        Support::InAnyCase => {}
        Support::Nothing => {
            _ = writeln!(std::io::stderr(), "synod: {} has no effect in Synod", setting.written)
        }
        Support::Always(as_it_is) if is_same(value, as_it_is) => {}
        Support::Missing if is_same(value, "false") => {}
        Support::Always(_) | Support::Missing => return Err(refused(setting, value)),
    }
    Ok(())
}

/// Whether this is a flag of etcd that asks for something that Synod lacks.
pub fn is_unsupported(flag: &str, value: &str) -> bool {
    match find(flag) {
        Some((_, _, Support::Always(as_it_is))) => !is_same(value.as_ref(), as_it_is),
        Some((_, _, Support::Missing)) => !is_same(value.as_ref(), "false"),
        _ if flag == GATES => value.split(',').any(|gate| {
            let (name, is_on) = gate.trim().split_once('=').unwrap_or((gate, "true"));
            FEATURES.iter().any(|(feature, flag)| *feature == name && is_unsupported(flag, is_on))
        }),
        _ => false,
    }
}

/// Several switches in one setting: `Name=true,Other=false`. Each is a flag, too, of another name.
fn gates(setting: &Setting, value: &OsStr) -> Result<(), Failure> {
    let value = value.to_string_lossy();
    for gate in value.split(',').map(str::trim).filter(|gate| !gate.is_empty()) {
        let (name, is_on) = gate.split_once('=').unwrap_or((gate, "true"));
        let flag = FEATURES.iter().find(|(feature, _)| *feature == name).map(|(_, flag)| *flag);
        let flag = flag.map_or_else(|| format!("{EXPERIMENTAL}{name}"), str::to_owned);
        warn_or_reject(&Setting::new(&flag, is_on, format!("{name} in {}", setting.written)))?;
    }
    Ok(())
}

/// Whether this flag, which is not ours, stands alone; `None` for one that no etcd has.
pub fn is_switch(flag: &str) -> Option<bool> {
    match find(flag) {
        Some((_, is_switch, _)) => Some(*is_switch),
        None => flag.starts_with(EXPERIMENTAL).then_some(false),
    }
}

fn find(flag: &str) -> Option<&'static (&'static str, bool, Support)> {
    let flag = flag.strip_prefix(EXPERIMENTAL).unwrap_or(flag);
    SETTINGS.iter().find(|(name, _, _)| *name == flag)
}

/// Whether a value says what another does; switches have several words for both, and there is more than one
/// way to write no time.
fn is_same(value: &OsStr, other: &str) -> bool {
    let none = |value: &OsStr| value == "0" || value == "0s";
    value == other
        || none(value) && none(other.as_ref())
        || switch(value).is_some_and(|on| switch(other.as_ref()) == Some(on))
}

fn refused(setting: &Setting, value: &OsStr) -> Failure {
    let written = match setting.value {
        Some(_) => format!("{}={}", setting.written, value.to_string_lossy()),
        None => setting.written.clone(),
    };
    Failure::WrongUse(format!(
        "{written} is an etcd setting that Synod does not support; remove it if the node can run \
         without it; see `synod etcd --help`"
    ))
}

/// What a setting would change here.
#[derive(Clone, Copy, Debug)]
enum Support {
    /// Nothing that a client or an operator could rely on.
    Nothing,
    /// A node is always as with this value.
    Always(&'static str),
    /// It is done in any case, and costs nobody who did not ask for it.
    InAnyCase,
    /// Something that is not there, unless it is off.
    Missing,
}

/// Flags of etcd 3.4 and later that are on their way in or out begin so; `SETTINGS` has them without.
pub const EXPERIMENTAL: &str = "experimental-";

use Support::{Always, InAnyCase, Missing, Nothing};

/// What switches features on and off.
const GATES: &str = "feature-gates";

/// Features, and the flags that they are or were.
const FEATURES: [(&str, &str); 7] = [
    ("CompactHashCheck", "compact-hash-check-enabled"),
    ("InitialCorruptCheck", "initial-corrupt-check"),
    ("LeaseCheckpoint", "enable-lease-checkpoint"),
    ("LeaseCheckpointPersist", "enable-lease-checkpoint-persist"),
    ("SetMemberLocalAddr", "set-member-localaddr"),
    ("StopGRPCServiceOnDefrag", "stop-grpc-service-on-defrag"),
    ("TxnModeWriteWithSharedBuffer", "txn-mode-write-with-shared-buffer"),
];

/// Name, whether it stands alone, meaning. What `Etcd` has a field for may be here, too: the field counts.
#[rustfmt::skip]
const SETTINGS: &[(&str, bool, Support)] = &[
    ("backend-batch-interval", false, Nothing),
    ("backend-batch-limit", false, Nothing),
    ("backend-bbolt-freelist-type", false, Nothing),
    ("bootstrap-defrag-threshold-megabytes", false, Nothing),
    ("compact-hash-check-enabled", true, Missing),
    ("compact-hash-check-time", false, Nothing),
    ("compaction-batch-limit", false, Nothing),
    ("compaction-sleep-interval", false, Nothing),
    ("corrupt-check-time", false, Always("0")),
    ("cors", false, Missing),
    ("debug", true, Nothing),
    ("discovery", false, Missing),
    ("discovery-cacert", false, Nothing),
    ("discovery-cert", false, Nothing),
    ("discovery-dial-timeout", false, Nothing),
    ("discovery-endpoints", false, Missing),
    ("discovery-fallback", false, Nothing),
    ("discovery-insecure-skip-tls-verify", true, Nothing),
    ("discovery-insecure-transport", true, Nothing),
    ("discovery-keepalive-time", false, Nothing),
    ("discovery-keepalive-timeout", false, Nothing),
    ("discovery-key", false, Nothing),
    ("discovery-password", false, Nothing),
    ("discovery-proxy", false, Nothing),
    ("discovery-request-timeout", false, Nothing),
    ("discovery-srv", false, Missing),
    ("discovery-srv-name", false, Nothing),
    ("discovery-token", false, Missing),
    ("discovery-user", false, Nothing),
    ("distributed-tracing-address", false, Nothing),
    ("distributed-tracing-instance-id", false, Nothing),
    ("distributed-tracing-sampling-rate", false, Nothing),
    ("distributed-tracing-service-name", false, Nothing),
    ("downgrade-check-time", false, Nothing),
    ("enable-distributed-tracing", true, Missing),
    ("enable-grpc-gateway", true, Always("true")),
    ("enable-lease-checkpoint", true, Nothing),
    ("enable-lease-checkpoint-persist", true, Nothing),
    ("enable-log-rotation", true, Nothing),
    ("enable-pprof", true, Nothing),
    ("enable-v2", true, Missing),
    ("enable-v2v3", false, Missing),
    ("feature-gates", false, Nothing),
    ("grpc-keepalive-interval", false, Nothing),
    ("grpc-keepalive-min-time", false, Nothing),
    ("grpc-keepalive-timeout", false, Nothing),
    ("host-whitelist", false, Always("*")),
    // A start reads the whole state and its checksums.
    ("initial-corrupt-check", true, InAnyCase),
    ("initial-election-tick-advance", true, Nothing),
    ("log-output", false, Nothing),
    ("log-package-levels", false, Nothing),
    ("log-rotation-config-json", false, Nothing),
    ("logger", false, Nothing),
    ("max-concurrent-streams", false, Nothing),
    ("max-learners", false, Nothing),
    ("max-snapshots", false, Nothing),
    ("max-wals", false, Nothing),
    ("memory-mlock", true, Nothing),
    ("metrics", false, Nothing),
    ("pre-vote", true, Always("true")),
    ("proxy", false, Always("off")),
    ("proxy-dial-timeout", false, Nothing),
    ("proxy-failure-wait", false, Nothing),
    ("proxy-read-timeout", false, Nothing),
    ("proxy-refresh-interval", false, Nothing),
    ("proxy-write-timeout", false, Nothing),
    ("raft-read-timeout", false, Nothing),
    ("raft-write-timeout", false, Nothing),
    ("set-member-localaddr", true, Missing),
    ("snapshot-catch-up-entries", false, Nothing),
    ("snapshot-catchup-entries", false, Nothing),
    ("snapshot-count", false, Nothing),
    ("socket-reuse-address", true, Nothing),
    ("socket-reuse-port", true, Nothing),
    ("stop-grpc-service-on-defrag", true, Nothing),
    ("txn-mode-write-with-shared-buffer", true, Nothing),
    ("unsafe-no-fsync", true, Nothing),
    ("v2-deprecation", false, Nothing),
    ("warning-apply-duration", false, Nothing),
    ("warning-unary-request-duration", false, Nothing),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(flag: &str, value: Option<&str>) -> Result<(), String> {
        let (flag, value) = (flag.to_owned(), value.map(Into::into));
        warn_or_reject(&Setting { written: format!("--{flag}"), flag, value }).map_err(|error| {
            match error {
                Failure::WrongUse(why) => why,
                other => panic!("{other:?}"),
            }
        })
    }

    #[test]
    fn what_a_node_would_lack_is_refused_by_name_unless_it_is_off() {
        for flag in ["enable-v2", "experimental-enable-distributed-tracing"] {
            assert!(judged(flag, None).unwrap_err().starts_with(&format!("--{flag} is")));
            assert!(judged(flag, Some("1")).unwrap_err().starts_with(&format!("--{flag}=1 is")));
            assert_eq!(judged(flag, Some("false")), Ok(()));
        }
        assert!(judged("discovery", Some("https://example.org")).is_err());
        assert!(judged("experimental-of-tomorrow", Some("1")).is_err());
    }

    #[test]
    fn what_a_node_does_in_any_case_can_be_asked_for_and_not_forbidden() {
        for on in [None, Some("true"), Some("1")] {
            assert_eq!(judged("pre-vote", on), Ok(()));
        }
        assert!(judged("pre-vote", Some("false")).unwrap_err().contains("--pre-vote=false"));
        assert_eq!(judged("corrupt-check-time", Some("0s")), Ok(()));
        assert!(judged("corrupt-check-time", Some("5m")).is_err());
    }

    #[test]
    fn each_feature_gate_is_a_switch_of_its_own() {
        let gates = "InitialCorruptCheck=true,CompactHashCheck=false, LeaseCheckpoint=true";
        assert_eq!(judged("feature-gates", Some(gates)), Ok(()));
        for gates in ["CompactHashCheck=true", "LeaseCheckpoint=false,OfTomorrow=true"] {
            let refused = judged("feature-gates", Some(gates)).unwrap_err();
            assert!(refused.contains("in --feature-gates=true is"), "{refused}");
        }
    }

    #[test]
    fn what_changes_nothing_here_is_left_out() {
        for flag in ["snapshot-count", "experimental-compaction-batch-limit", "no-flag-of-etcd"] {
            assert_eq!(judged(flag, Some("7")), Ok(()));
        }
        assert_eq!([is_switch("debug"), is_switch("max-wals")], [Some(true), Some(false)]);
        assert_eq!(is_switch("no-flag-of-etcd"), None);
    }

    #[test]
    fn the_table_is_in_order_and_has_each_name_once() {
        assert!(SETTINGS.windows(2).all(|pair| pair[0].0 < pair[1].0));
    }
}
