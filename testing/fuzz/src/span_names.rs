//! Span names, one in each line, from which templates are learned and then applied.
//!
//! A parameter needs many values, which a fuzzer would hardly find. So a line stands for 64 names,
//! with another number for each `\x01` and another word for each `\x02`.

use tributary_span_names::{
    NamesInUse, ServiceNameSample, ServiceTemplates, TemplateMatcher, check_wildcards, propose,
    with_route,
};
use tributary_time::Timestamp;

const FREE_BYTES: usize = 16 << 10;

pub fn check(data: &[u8]) {
    let text = String::from_utf8_lossy(&data[..data.len().min(2048)]);
    let mut sample = ServiceNameSample::default();
    for line in text.lines() {
        let _ = (check_wildcards(line), with_route(line, "/"));
        for number in 0..64u8 {
            let word: String =
                [number / 8, number % 8].into_iter().map(|at| char::from(b'k' + at)).collect();
            let name = line.replace('\x01', &number.to_string()).replace('\x02', &word);
            sample.without_template.add(&name, 1);
        }
    }
    let names = sample.without_template.spans().keys();
    let in_use =
        NamesInUse { in_rules: names.clone().take(1).cloned().collect(), ..NamesInUse::default() };
    let mut known = ServiceTemplates::default();
    let changes =
        propose(&sample, &known).into_changes(&known, &in_use, FREE_BYTES, Timestamp::EPOCH);
    known.apply(changes.clone());
    assert!(!known.apply(changes) && known.bytes() <= FREE_BYTES);
    let matcher = TemplateMatcher::new(&known, true);
    for name in names {
        let Some(template) = matcher.find(name) else { continue };
        assert!(template == name || !in_use.in_rules.contains(name), "{name:?} is not kept");
        // Apart from its wildcards, a template is a part of the name, in the same order.
        let mut rest = name.chars();
        let is_in_name = |wanted| wanted == '*' || rest.any(|found| found == wanted);
        assert!(template.chars().all(is_in_name), "{name:?} has the template {template:?}");
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "GET /users/\x02/orders/\x01?a=b\nGET /users/me\nGET /users/\x02",
        "SELECT * FROM t WHERE a = 'it''s \x02' AND b IN (\x01, $2), (?)",
        "job-\x01 of \x02 at 10.0.0.\x01:80 #abcdefab-abcd-4bcd-abcd-abcdefabcdef",
    ];
    seeds.map(Vec::from).into()
}
