//! Handles OTLP export requests after their bodies have been received, for gRPC and HTTP alike.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Method};
use tributary_access::{Caller, ConnectionActivity, Denied, KeyPolicy, Permission, Scope};
use tributary_model::{Encoding, Signal, Tenant};
use tributary_runtime::off_runtime_if_large;

use super::body::{Coding, DecodedBody, Unpacker};
use super::options::Limits;
use super::reject_reason::{RejectReason, reason_of};
use super::response::ExportResponse;
use crate::body_budget::BodyBudget;
use crate::consumer::{Consumer, Context};
use crate::export_request::ExportRequest;
use crate::memory_limits::LARGE_BYTES;
use crate::metrics::ReceiverMetrics;

#[derive(Clone)]
pub(crate) struct ExportHandler {
    /// The client of the connection that this clone serves.
    sender: Option<IpAddr>,
    /// The activity of the connection that this clone serves.
    activity: Option<Arc<ConnectionActivity>>,
    consumer: Arc<dyn Consumer>,
    pub(crate) context: Context,
    keys: KeyPolicy,
    request_bytes: usize,
    pub(crate) budget: BodyBudget,
}

/// A request that has passed admission control, so that its body may be read: its origin, and the
/// memory for its body.
pub(crate) struct AdmittedRequest {
    signal: Signal,
    tenant: Tenant,
    sender: Option<IpAddr>,
    budget: BodyBudget,
}

impl ExportHandler {
    pub(crate) fn new(
        consumer: Arc<dyn Consumer>,
        context: Context,
        limits: Limits,
        keys: KeyPolicy,
    ) -> Self {
        let budget = BodyBudget::new(
            limits.max_buffered_bytes,
            limits.request_bytes,
            context.metrics.clone(),
            context.memory_limits.clone(),
        );
        ExportHandler {
            sender: None,
            activity: None,
            consumer,
            context,
            keys,
            request_bytes: limits.request_bytes,
            budget,
        }
    }

    /// Returns the handler for one connection, once the consumer is prepared for it.
    pub(crate) async fn connect(&self, sender: IpAddr, activity: Arc<ConnectionActivity>) -> Self {
        self.consumer.connect(sender).await;
        ExportHandler { sender: Some(sender), activity: Some(activity), ..self.clone() }
    }

    pub(crate) fn metrics(&self) -> &ReceiverMetrics {
        &self.context.metrics
    }

    /// Checks the API key of a request, and returns its tenant.
    pub(crate) fn authorize(&self, headers: &HeaderMap) -> Result<Tenant, RejectReason> {
        let tenant = self.caller(headers, Permission::Data(Scope::Write))?.tenant;
        if let Some(activity) = &self.activity {
            activity.set_tenant(&tenant);
        }
        Ok(tenant)
    }

    fn caller(&self, headers: &HeaderMap, wanted: Permission) -> Result<Caller, Denied> {
        let Context { access, clock, .. } = &self.context;
        let now = clock.now();
        let certificate = match &self.activity {
            Some(activity) => activity.certificate_for(headers, now)?,
            None => None,
        };
        access.authorize(self.keys, headers, certificate, wanted, now)
    }

    /// Checks the API key of a request, and whether the consumer has capacity for it.
    pub(crate) fn admit(
        &self,
        signal: Signal,
        headers: &HeaderMap,
    ) -> Result<AdmittedRequest, RejectReason> {
        let access = &self.context.access;
        let tenant = self.authorize(headers)?;
        self.consumer.admit(signal, &tenant)?;
        let share = access.is_shared(&tenant).then(|| tenant.clone());
        let is_proxied =
            headers.contains_key("x-forwarded-for") || headers.contains_key("forwarded");
        let sender = if is_proxied { None } else { self.sender };
        Ok(AdmittedRequest { signal, tenant, sender, budget: self.budget.with_share(share) })
    }

    /// Counts a request that gets an error. If it was meant to deliver data, it is also logged, and
    /// shown to the tenant of its API key.
    pub(crate) fn report(&self, head: &Parts, rejection: &RejectReason) {
        rejection.count(self.metrics());
        if head.method != Method::POST
            || matches!(rejection, RejectReason::Cancelled | RejectReason::UnknownService)
        {
            return;
        }
        let access = &self.context.access;
        let tenant_with = |wanted| self.caller(&head.headers, wanted);
        let caller = tenant_with(Permission::Data(Scope::Write)).or_else(|denied| {
            let known = tenant_with(Permission::AnyKey);
            let actor = known.as_ref().map_or("", |caller| &caller.name);
            let address = self.sender.map(|address| address.to_string()).unwrap_or_default();
            access.refusals.log(actor, &address, head.uri.path(), &denied.to_string());
            known
        });
        // Requests without a valid API key belong to no tenant, so the operator gets them.
        let tenant = caller.map_or_else(|_| Tenant::system(), |caller| caller.tenant);
        let message = format!("a request: {}", rejection.message());
        access.account(&tenant).reject(reason_of(rejection.http_status()), 1, &message);
    }

    /// Creates the decoder of an export request's body. `declared_len` is the length of the body as
    /// sent, if the client declared it.
    pub(crate) fn unpacker(
        &self,
        admission: &AdmittedRequest,
        coding: Coding,
        declared_len: Option<u64>,
    ) -> Result<Unpacker, RejectReason> {
        let mut unpacker = unpacker(&admission.budget, self.request_bytes, coding, declared_len)?;
        if coding == Coding::Gzip && self.consumer.wants_gzip() {
            unpacker.keep_gzip();
        }
        Ok(unpacker)
    }

    /// Creates a body decoder with its own size limit, for requests that are not exports.
    pub(crate) fn unpacker_up_to(
        &self,
        limit_bytes: usize,
        coding: Coding,
        declared_len: Option<u64>,
    ) -> Result<Unpacker, RejectReason> {
        unpacker(&self.budget, limit_bytes, coding, declared_len)
    }

    pub(crate) fn request_bytes(&self) -> usize {
        self.request_bytes
    }

    pub(crate) async fn export(
        &self,
        AdmittedRequest { signal, tenant, sender, budget }: AdmittedRequest,
        encoding: Encoding,
        mut body: DecodedBody,
    ) -> Result<ExportResponse, RejectReason> {
        if encoding == Encoding::Json {
            body.gzip = None;
        }
        let gzip = body.gzip.take();
        let body = Bytes::from_owner(body);
        // JSON takes two passes, since it is converted first.
        let work_bytes = body.len() * if encoding == Encoding::Json { 2 } else { 1 };
        // The permit is held only while the bytes are read. Many requests wait for the journal's
        // sync together.
        let processing_permit = match work_bytes {
            LARGE_BYTES.. => Some(self.budget.processing_permit().await),
            _ => None,
        };
        let prepared = off_runtime_if_large(work_bytes, || {
            let request = ExportRequest::decode(signal, tenant, encoding, body, budget)?;
            self.consumer.prepare(ExportRequest { gzip, sender, ..request })
        });
        drop(processing_permit);
        let commit = prepared?.commit;
        Ok(ExportResponse { signal, partial: commit.await? })
    }
}

fn unpacker(
    budget: &BodyBudget,
    limit_bytes: usize,
    coding: Coding,
    declared_len: Option<u64>,
) -> Result<Unpacker, RejectReason> {
    let declared_len = declared_len.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
    if declared_len.is_some_and(|bytes| bytes > limit_bytes) {
        return Err(RejectReason::TooLarge { limit_bytes });
    }
    Unpacker::new(coding, limit_bytes, declared_len, budget)
}
