//! The JSON that released versions store on disk and send to their peers.

use serde_json::json;

use crate::PeerReport;

#[test]
fn a_report_in_the_released_format_round_trips() {
    for delivery in ["no", "perhaps", "yes"] {
        let tag = json!({ "count": 1, "writer": 7 });
        let entry = json!({
            "subject": { "name": "full", "labels": { "node": "a" } },
            "rule": "disk full",
            "summary": "a: the disk is full",
            "starts_ms": 5,
            "ends_ms": null,
            "told": delivery,
            "told_after": [tag],
        });
        let released = json!({
            "standing": { "leader": [2, 1], "claims": true, "readings": {}, "webhook_error": null },
            "ledger": { "entries": [[tag, entry]], "seen": { "7": 1 }, "call_offs": [[tag, 9]] },
        });
        let report: PeerReport = serde_json::from_str(&released.to_string()).unwrap();
        assert_eq!(serde_json::to_value(report).unwrap(), released);
    }
}
