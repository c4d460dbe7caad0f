//! How a core without a roster finds its cluster, through `link.initial_members`.
//!
//! If one of these cores has a cluster, the core joins that. Otherwise it waits until all of them have answered, and each of
//! them computes the same first roster. So cores that have lost their disks form no second cluster while a listed core has the old one.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::time::{Instant, sleep};
use tracing::info;
use tributary_link::LinkError;
use tributary_proto::link::{CoreIdentity, CoreMember, Cores, Join};

use crate::cluster::membership_error::MembershipError;
use crate::node::core_links::{ANSWER_TIMEOUT, CoreLinks};
use crate::node::options::CoreOptions;
use crate::state::checked_json;
use crate::state::roster::Roster;
use crate::state::settings::Settings;

const ASK_EVERY: Duration = Duration::from_millis(500);
const LOG_EVERY: Duration = Duration::from_secs(30);

pub(super) struct Discovery<'a> {
    pub(super) id: u64,
    pub(super) options: &'a CoreOptions,
    pub(super) links: &'a CoreLinks,
}

pub(super) enum Found {
    /// The roster with which the cluster begins, or began. This core is in it.
    First(Roster),
    /// The roster of a cluster that has taken this core.
    Joined(Roster),
}

impl Discovery<'_> {
    pub(super) async fn find_cluster(&self) -> Result<Found, MembershipError> {
        let mut log_next = Instant::now() + ASK_EVERY * 4;
        loop {
            let mut problems = Vec::new();
            if let Some(found) = self.ask_all(&mut problems).await? {
                return Ok(found);
            }
            if Instant::now() >= log_next {
                log_next = Instant::now() + LOG_EVERY;
                info!("waiting for the cores in link.initial_members: {}", problems.join("; "));
            }
            sleep(ASK_EVERY).await;
        }
    }

    async fn ask_all(&self, problems: &mut Vec<String>) -> Result<Option<Found>, MembershipError> {
        let addresses = &self.options.initial_members;
        let answers =
            join_all(Vec::from_iter(addresses.iter().map(|address| self.links.identify(address))))
                .await;
        let mut found = Vec::new();
        for (address, answer) in addresses.iter().zip(answers) {
            match answer {
                Ok(identity) => found.push((address.clone(), identity)),
                Err(problem) => problems.push(problem),
            }
        }
        let first =
            found.iter().find_map(|(_, core)| checked_json::decode::<Roster>(&core.first_roster));
        if let Some(first) = first.filter(|first| first.cores.contains_key(&self.id)) {
            return Ok(Some(Found::First(first)));
        }
        let listed_as =
            found.iter().find(|(_, core)| core.node == self.id).map(|(address, _)| address.clone());
        let member = CoreMember {
            address: own_address(self.options, self.links, listed_as.clone()),
            ..self.options.member()
        };
        for (address, core) in &found {
            if core.roster.is_empty() {
                if BTreeSet::from_iter(&core.initial_members) != BTreeSet::from_iter(addresses) {
                    problems.push(format!(
                        "{address} has no cluster yet, and a different link.initial_members"
                    ));
                }
                continue;
            }
            let join = Join { node: self.id, member: Some(member.clone()) };
            match self.links.to(address, ANSWER_TIMEOUT).ask(join, Bytes::new()).await {
                Ok(roster) => return Ok(checked_json::decode(&roster).map(Found::Joined)),
                Err(LinkError::Rejected(reason)) => return Err(MembershipError::Refused(reason)),
                Err(error) => problems.push(format!("{address}: {error}")),
            }
        }
        if problems.is_empty() && listed_as.is_none() {
            problems
                .push("they have formed no cluster yet, and this core is not among them".into());
        }
        problems.is_empty().then(|| self.first_roster(found).map(Found::First)).transpose()
    }

    fn first_roster(&self, found: Vec<(String, CoreIdentity)>) -> Result<Roster, MembershipError> {
        let CoreOptions { shards, settings, .. } = self.options;
        let (mut cores, mut names) = (Cores::new(), BTreeSet::new());
        for (address, identity) in found {
            let mut fields = settings.differences(&Settings(identity.settings));
            fields.extend((identity.shards != u32::from(*shards)).then(|| "store.shards".into()));
            if !fields.is_empty() {
                return Err(MembershipError::OtherSettings { address, fields: fields.join(", ") });
            }
            let member = CoreMember { address, ..identity.member.unwrap_or_default() };
            if !names.insert(member.name.clone()) || cores.insert(identity.node, member).is_some() {
                return Err(MembershipError::Duplicates);
            }
        }
        Ok(Roster::first(cores, *shards, settings.clone()))
    }
}

/// The address that a core tells the others: the configured one, or one at which it has reached itself, or that of its socket.
pub(super) fn own_address(
    options: &CoreOptions,
    links: &CoreLinks,
    reached_at: Option<String>,
) -> String {
    let configured = Some(options.address.clone()).filter(|address| !address.is_empty());
    let of_socket = links.endpoint.local_addr().ok().map(|address| address.to_string());
    configured.or(reached_at).or(of_socket).unwrap_or_default()
}
