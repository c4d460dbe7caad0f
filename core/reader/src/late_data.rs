//! Asks all shards for the periods of a tenant's late data (decision 0145).

use std::collections::BTreeMap;

use tributary_model::Tenant;
use tributary_model::codec::DecodeError::Bad;
use tributary_proto::query::{self as proto, answer, request};
use tributary_proto::{EdgeId, ShardId};
use tributary_query::source::SourceError;
use tributary_store::{LateKind, LatePeriod, MAX_LATE_PERIODS, View};
use tributary_time::{Millis, Timestamp};

use crate::environment::Environment;
use crate::messages::answers::{AnswerError, WRONG_KIND};
use crate::shards::open_shards::OpenShards;
use crate::shards::remote::encode;

/// For each shard, the revision of the last late period that a caller has seen.
pub type LateCursor = BTreeMap<ShardId, Timestamp>;

/// The late periods after a cursor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LateData {
    pub periods: Vec<LatePeriod>,
    /// The cursor for the next request. It goes back in a shard that was restored.
    pub cursor: LateCursor,
}

impl LateData {
    pub(crate) async fn read(
        environment: &Environment,
        tenant: &Tenant,
        after: &LateCursor,
    ) -> Result<Self, SourceError> {
        let open = OpenShards::open_all(environment, tenant).await?;
        let after_ms = after.iter().map(|(shard, time)| (shard.0.into(), time.as_ms())).collect();
        let request = proto::LatePeriodsRequest { tenant: tenant.as_str().into(), after_ms };
        let mut late = LateData::default();
        let own: Vec<_> = open.views.iter().map(View::shard).collect();
        late.add(&own, respond(&open.views, tenant, &request)).expect("this core has written it");
        let request = encode(request::Kind::LatePeriods(request));
        for core in &open.remote {
            core.ask(request.clone(), |response| late.add(&core.shards, response)).await?;
        }
        Ok(late)
    }

    /// Adds the response of a core about these shards.
    pub(crate) fn add(
        &mut self,
        shards: &[ShardId],
        response: answer::Kind,
    ) -> Result<(), AnswerError> {
        let answer::Kind::LatePeriods(response) = response else { return Err(WRONG_KIND) };
        for found in response.shards {
            let shard = shards.iter().find(|shard| u32::from(shard.0) == found.shard);
            let shard = *shard.ok_or(Bad("shard"))?;
            let last = Timestamp::from_ms(found.last_revision_ms);
            if found.periods.len() > MAX_LATE_PERIODS || self.cursor.insert(shard, last).is_some() {
                return Err(Bad("number of late periods").into());
            }
            for period in found.periods {
                self.periods.push(read_period(period)?);
            }
        }
        Ok(())
    }
}

/// Responds to a request with what some shards of this core know.
pub(crate) fn respond(
    views: &[View],
    tenant: &Tenant,
    request: &proto::LatePeriodsRequest,
) -> answer::Kind {
    let mut shards = Vec::new();
    for view in views {
        let shard = view.shard().0.into();
        let periods = view.late_periods(tenant);
        let Some(last) = periods.last() else { continue };
        let after_ms = request.after_ms.get(&shard).copied();
        let later = periods.iter().filter(|period| Some(period.revision.as_ms()) > after_ms);
        shards.push(proto::ShardLatePeriods {
            shard,
            last_revision_ms: last.revision.as_ms(),
            periods: later.map(write_period).collect(),
        });
    }
    answer::Kind::LatePeriods(proto::LatePeriodsResponse { shards })
}

fn write_period(period: &LatePeriod) -> proto::LatePeriod {
    let kind = match period.kind {
        LateKind::Spans => proto::LateKind::Spans,
        LateKind::Samples => proto::LateKind::Samples,
        LateKind::Results => proto::LateKind::Results,
    };
    proto::LatePeriod {
        kind: kind.into(),
        from_ms: period.from.as_ms(),
        to_ms: period.to.as_ms(),
        delay_ms: period.delay.as_ms(),
        received_ms: period.received.as_ms(),
        revision_ms: period.revision.as_ms(),
        edge: period.edge.map(|edge| edge.0.to_vec().into()),
    }
}

fn read_period(period: proto::LatePeriod) -> Result<LatePeriod, AnswerError> {
    let kind = match proto::LateKind::try_from(period.kind).map_err(|_| Bad("kind"))? {
        proto::LateKind::Spans => LateKind::Spans,
        proto::LateKind::Samples => LateKind::Samples,
        proto::LateKind::Results => LateKind::Results,
    };
    if period.from_ms > period.to_ms {
        return Err(Bad("late period").into());
    }
    let edge = period.edge.map(|id| id[..].try_into().map(EdgeId).map_err(|_| Bad("edge")));
    Ok(LatePeriod {
        kind,
        from: Timestamp::from_ms(period.from_ms),
        to: Timestamp::from_ms(period.to_ms),
        delay: Millis::from_ms(period.delay_ms),
        received: Timestamp::from_ms(period.received_ms),
        revision: Timestamp::from_ms(period.revision_ms),
        edge: edge.transpose()?,
    })
}
