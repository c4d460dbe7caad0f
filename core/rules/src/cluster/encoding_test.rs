//! Pins the bytes of the documents before compression. Cores keep these bytes on disk and in
//! backups, so an expectation may change only together with the format's number.

use std::fmt::Debug;

use expect_test::{Expect, expect};
use tributary_time::{Millis, Timestamp};

use super::*;
use crate::cluster::document::{pack, unpack};

fn at(ms: i64) -> Timestamp {
    Timestamp::from_ms(ms)
}

/// Also checks that the document is read back as it was.
fn check<T: Document + PartialEq + Debug>(document: T, expected: Expect) {
    let packed = pack(&document);
    assert_eq!(unpack::<T>(&packed).unwrap(), document);
    let bytes = zstd::decode_all(&*packed).unwrap();
    let lines: Vec<String> = bytes
        .chunks(40)
        .map(|line| line.iter().map(|byte| format!("{byte:02x}")).collect())
        .collect();
    expected.assert_eq(&lines.join("\n"));
}

#[test]
fn files_and_thresholds_keep_their_bytes() {
    check(
        proto::StoredFile { text: "groups: []".into(), is_configured: true },
        expect!["0a0a67726f7570733a205b5d1001"],
    );
    check(proto::StoredFile::default(), expect![""]);
    check(
        Thresholds::from([("cart".into(), Millis::from_secs(5))]),
        expect!["0a090a0463617274108827"],
    );
}

#[test]
fn state_of_a_rule_group_keeps_its_bytes() {
    let alert = |phase, value: f64| Alert {
        labels: Labels::from_pairs([("a", "1"), ("b", "2")]),
        annotations: Labels::from_pairs([("c", "3")]),
        value_bits: value.to_bits(),
        phase,
        active_at: at(1),
        keep_firing_since: Some(at(2)),
        last_found_at: None,
        unheld_end: None,
        sent_at: None,
    };
    let rule = RuleState {
        alerts: vec![
            alert(AlertPhase::Pending, f64::NAN),
            alert(AlertPhase::Firing { fired_at: at(0) }, -0.0),
            alert(AlertPhase::Resolved { fired_at: at(3), resolved_at: at(4) }, 1.5),
        ],
        error: Some("error".into()),
        warnings: Vec::new(),
        results: 0,
        late_edges: vec!["edge".into()],
        seconds: 0.25,
        first_evaluated_at: None,
    };
    let state = GroupState {
        evaluated_at: Some(at(0)),
        seconds: 0.5,
        gaps: vec![Gap { from: at(5), to: at(6), reason: "reason".into(), data_at: None }],
        rules: [(7, rule), (u64::MAX, RuleState::default())].into(),
        lacks_shards_since: Some(at(8)),
    };
    check(
        state,
        expect![[r#"
            0800150000003f1a0c080510061a06726561736f6e22a5010907000000000000001299010a290a10
            0a060a01611201310a060a016212013212080a060a016312013319000000000000f87f200138020a
            2b0a100a060a01611201310a060a016212013212080a060a01631201331900000000000000802001
            280038020a2d0a100a060a01611201310a060a016212013212080a060a0163120133190000000000
            00f83f200128033004380212056572726f721a0465646765250000803e220909ffffffffffffffff
            2808"#]],
    );
    check(GroupState::default(), expect![""]);
    let rule = RuleState { first_evaluated_at: Some(at(9)), ..RuleState::default() };
    let state = GroupState { rules: [(7, rule)].into(), ..GroupState::default() };
    check(state, expect!["220d09070000000000000012022809"]);
}

#[test]
fn backfill_keeps_its_bytes() {
    let backfill = Backfill {
        filter: RuleFilter { file: "f".into(), group: "g".into(), rule: "r".into() },
        from: at(1),
        to: at(2),
        ordered_at: at(3),
        permille: 4,
        is_finished: true,
        errors: vec!["error".into()],
        done: [5, 6].into(),
        position: Some((7, at(8))),
        outages: Outages::new(),
        late_inputs: None,
        late_cursor: None,
        unsent: Default::default(),
    };
    let outages = Outages::from([(tributary_proto::EdgeId([1; 16]), at(2))]);
    check(
        Backfill { outages, ..Backfill::default() },
        expect![[r#"
        0a0052260a240a203031303130313031303130313031303130313031303130313031303130313031
        1002"#]],
    );
    check(
        backfill,
        expect![[r#"
            0a090a01661201671a0172100118022003280430013a056572726f72421005000000000000000600
            0000000000004a0b0907000000000000001008"#]],
    );
}

#[test]
fn position_of_a_target_keeps_its_bytes() {
    let position = |chunk| TargetPosition {
        sent_until: at(1),
        chunk,
        settled_until: at(2),
        abandoned_until: at(3),
        late: None,
    };
    check(position(None), expect!["080118022003"]);
    check(position(Some((at(4), None))), expect!["08011202080418022003"]);
    check(
        position(Some((at(4), Some(Labels::from_pairs([("a", "1")]))))),
        expect!["0801120c080412080a060a016112013118022003"],
    );
}

#[test]
fn documents_about_late_data_keep_their_bytes() {
    let samples_delay = Millis::from_ms(2);
    let late_inputs =
        Some(LateInputs { has_spans: true, samples_delay, notifies_from: Some(at(1)) });
    let late_cursor = Some([(ShardId(3), at(4))].into());
    check(
        Backfill { late_inputs, late_cursor, unsent: [(5, at(6))].into(), ..Backfill::default() },
        expect!["0a005a0608011002180162060a04080310046a0b0905000000000000001006"],
    );
    let timeline = [(at(1), Some("a".into())), (at(2), None)].into();
    check(
        RuleVersions { by_rule: [(7, timeline)].into(), dropped_before: Some(at(3)) },
        expect!["0a0e09070000000000000010011a01610a0b09070000000000000010021003"],
    );
    check(proto::Import { noted_ms: 1, until_ms: 2 }, expect!["08011002"]);
    let edge = Some(tributary_proto::EdgeId([1; 16]));
    let parts = vec![LatePart { are_results: true, after: at(1), until: at(2), edge }];
    let late = Some(LateProgress { cursor: [(ShardId(3), at(4))].into(), parts });
    let [sent_until, settled_until, abandoned_until] = [Timestamp::EPOCH; 3];
    let position = TargetPosition { sent_until, chunk: None, settled_until, abandoned_until, late };
    check(
        position,
        expect![[r#"
        2a320a060a0408031004122808011001180222203031303130313031303130313031303130313031
        303130313031303130313031"#]],
    );
}

#[test]
fn pauses_and_reports_of_cores_keep_their_bytes() {
    check(
        proto::Pause { time_ms: 1, crash: "a".into(), is_paused: true },
        expect!["08011201611801"],
    );
    let report = proto::CoreReport {
        written_ms: 1,
        is_lagging: true,
        lacks_shards: true,
        unreachable_alertmanagers: vec!["a".into()],
    };
    check(report, expect!["080110011801220161"]);
}

#[test]
fn handovers_keep_their_bytes() {
    let services = [("a".into(), at(3))].into();
    let handover = Handover { watermark: at(1), replaced_at: Some(at(2)), services };
    check(
        [(tributary_proto::EdgeId([1; 16]), handover)].into_iter().collect::<Handovers>(),
        expect![[r#"
            0a2f0a203031303130313031303130313031303130313031303130313031303130313031120b0801
            10021a050a01611003"#]],
    );
}

#[test]
fn time_at_which_an_alert_was_last_found_keeps_its_bytes() {
    let message = proto::Alert { last_found_ms: Some(9), ..proto::Alert::default() };
    assert_eq!(prost::Message::encode_to_vec(&message), [0x40, 9]);
    assert_eq!(write_alert(&read_alert(message)).last_found_ms, Some(9));
}
