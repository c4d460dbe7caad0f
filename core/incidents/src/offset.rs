//! Chooses the earlier period with which a timeline is compared.

use tributary_model::Family;
use tributary_query::source::SourceError;
use tributary_selection::MatchOp;
use tributary_time::Millis;

use crate::reader::{Reader, Scope, by};
use crate::timeline::Timeline;

/// How far back the period may lie with which the web UI compares the shown one, in order of
/// preference.
const OFFSETS: [Millis; 3] = [Millis::from_days(7), Millis::DAY, Millis::HOUR];

/// Chooses how far back the period lies with which a timeline is compared: the first of `OFFSETS`
/// at which the tenant has requests in more than half as many steps as now. A `given` offset is
/// used instead, and is rejected only if that period has no requests at all.
///
/// The requests of `services`, which are those that the web UI shows, mostly suffice to decide. If
/// they had a long gap in the earlier period, the offset is rejected although other services had
/// requests. An offset without any data costs nothing to reject.
pub(crate) async fn choose_offset(
    reader: &Reader<'_>,
    timeline: Timeline,
    given: Option<Millis>,
    services: &[&str],
) -> Result<Option<Millis>, SourceError> {
    let usual =
        OFFSETS.into_iter().filter(|offset| *offset + timeline.step >= timeline.period.length());
    let candidates = given.map_or(usual.collect(), |given| vec![given]);
    let mut tenant_scope = Scope::requests(Family::Spans);
    let mut own = (!services.is_empty())
        .then(|| tenant_scope.with_any(&reader.naming.service, MatchOp::Regex, services));
    // A filter by operation or version would read the label sets of all services.
    if let Some(own) = own.take_if(|_| needs_label_sets(reader)) {
        tenant_scope = own;
    }
    let mut steps_now = given.map(|_| 0);
    for offset in candidates {
        if let Some(own) = &own {
            let steps = steps_with_requests(reader, own, timeline, offset).await?;
            if 2 * steps > steps_now.unwrap_or(timeline.steps()) {
                return Ok(Some(offset));
            }
            // They have requests in nearly all steps now, so those that they lacked then are a gap.
            if steps > 0
                && 10 * steps_with_requests(reader, own, timeline, Millis::ZERO).await?
                    >= 9 * timeline.steps()
            {
                continue;
            }
        }
        let steps = steps_with_requests(reader, &tenant_scope, timeline, offset).await?;
        if steps_now.is_none() && steps > 0 && 2 * steps <= timeline.steps() {
            steps_now =
                Some(steps_with_requests(reader, &tenant_scope, timeline, Millis::ZERO).await?);
        }
        if 2 * steps > steps_now.unwrap_or(timeline.steps()) {
            return Ok(Some(offset));
        }
    }
    Ok(None)
}

fn needs_label_sets(reader: &Reader<'_>) -> bool {
    let is_kept = |label: &str| label == "region" || Family::Services.keeps_label(label);
    !reader.matchers.iter().all(|matcher| is_kept(matcher.name()))
}

async fn steps_with_requests(
    reader: &Reader<'_>,
    scope: &Scope,
    timeline: Timeline,
    offset: Millis,
) -> Result<usize, SourceError> {
    let period = timeline.period.earlier_by(offset);
    let found = reader.count(scope, by(&[]), period, timeline.step).await?;
    Ok(found.iter().flat_map(|(_, counts)| counts).filter(|count| **count > 0.0).count())
}
