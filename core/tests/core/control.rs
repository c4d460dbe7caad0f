//! The decisions of the control plane that depend on the clock or on `force`.

use std::sync::Arc;

use tributary_access::{Fingerprint, TenantSpec};
use tributary_admin_proto::{CreateTokenRequest, JoinRequest, TokenInfo};
use tributary_control::ControlError;
use tributary_core::Options;
use tributary_disk::memory::MemoryDisk;
use tributary_metadata::{JoinRejection, Rejection, TokenFault};
use tributary_model::{Duration, Tenant};
use tributary_runtime::testing::ManualClock;
use tributary_time::Timestamp;
use tributary_tls::pki::NodeKey;

use crate::support::start;

#[tokio::test]
async fn a_shorter_retention_needs_force_and_a_change_needs_the_latest_settings() {
    let core =
        start(MemoryDisk::new(), Arc::new(ManualClock::at(Timestamp::EPOCH)), Options::default())
            .await;
    let settings = &core.handle().control.settings;
    let [usual, mut shorter, mut longer] = [settings.get(); 3];
    shorter.retention.raw = Duration::days(30);
    longer.retention.hours = Duration::days(900);
    assert!(matches!(
        settings.change(usual, shorter, false).await,
        Err(ControlError::ShorterRetention)
    ));
    settings.change(usual, shorter, true).await.unwrap();
    let stale = settings.change(usual, longer, false).await;
    assert!(matches!(stale, Err(ControlError::Refused(Rejection::SettingsChanged))));
    settings.change(shorter, longer, false).await.unwrap();
    assert_eq!(settings.get(), longer);
}

#[tokio::test]
async fn a_token_expires_by_the_clock_of_the_core() {
    let clock = Arc::new(ManualClock::at(Timestamp::from_ms(999)));
    let core = start(MemoryDisk::new(), clock.clone(), Options::default()).await;
    let control = &core.handle().control;
    let token = Some(TokenInfo { uses_left: 1, expires_ms: 1000, ..TokenInfo::default() });
    control
        .tokens
        .create(CreateTokenRequest { sha256: Fingerprint::digest("secret").to_string(), token })
        .await
        .unwrap();
    assert_eq!(control.tokens.list().len(), 1);
    clock.set(Timestamp::from_ms(1000));
    assert_eq!(control.tokens.list(), []);
    let proof = NodeKey::generate().prove("Join", "secret").ok();
    let join = JoinRequest {
        proof,
        secret: "secret".into(),
        wanted_name: "eu".into(),
        ..JoinRequest::default()
    };
    let expired =
        Rejection::Join(JoinRejection::Token { fault: TokenFault::Expired, is_core: false });
    let error = control.registrations.join(join).await.unwrap_err();
    assert!(
        error.is_denial() && matches!(error, ControlError::Refused(refusal) if refusal == expired)
    );
}

#[tokio::test]
async fn a_token_for_any_region_grants_no_host_of_a_core() {
    let core =
        start(MemoryDisk::new(), Arc::new(ManualClock::at(Timestamp::EPOCH)), Options::default())
            .await;
    let control = &core.handle().control;
    let create = async |secret, token| {
        let token = Some(TokenInfo { uses_left: 9, expires_ms: 1000, ..token });
        let sha256 = Fingerprint::digest(secret).to_string();
        control.tokens.create(CreateTokenRequest { sha256, token }).await
    };
    let join = async |secret: &str, region: &str, host: &str| {
        let request = JoinRequest {
            proof: NodeKey::generate().prove("Join", secret).ok(),
            secret: secret.into(),
            is_core: secret == "core",
            wanted_name: "node".into(),
            region: region.into(),
            hosts: vec![host.into()],
        };
        control.registrations.join(request).await.unwrap_err()
    };
    let any = TokenInfo { location: "*".into(), ..TokenInfo::default() };
    assert!(create("named", TokenInfo { name: "edge-1".into(), ..any.clone() }).await.is_err());
    create("any", any).await.unwrap();
    let hosts = vec!["metrics.example.com".into(), "192.0.2.1".into()];
    create("core", TokenInfo { is_for_cores: true, hosts, ..TokenInfo::default() }).await.unwrap();
    assert!(matches!(join("any", "eu", "192.0.2.1").await, ControlError::Invalid(_)));

    // This core has no CA, which it notices only after it has registered a node.
    assert!(matches!(join("core", "", "").await, ControlError::NoCa));
    control
        .tokens
        .revoke(&format!("{:.12}", Fingerprint::digest("core").to_string()))
        .await
        .unwrap();
    assert!(matches!(join("any", "eu", "otlp.example.com").await, ControlError::NoCa));
    for host in
        ["Metrics.example.com.", "::ffff:192.0.2.1", "localhost", "127.0.0.2", "*.example.com"]
    {
        assert!(matches!(join("any", "eu", host).await, ControlError::Invalid(_)), "{host}");
    }
    assert!(join("any", "", "otlp.example.com").await.to_string().contains("--region"));
}

#[tokio::test]
async fn only_a_tenant_of_an_earlier_release_stays_without_a_least_sampling_probability() {
    for (level, of_default) in [(2, None), (3, Some(0.01))] {
        let mut options = Options::default();
        options.member.levels.newest = level;
        let clock = Arc::new(ManualClock::at(Timestamp::EPOCH));
        let core = start(MemoryDisk::new(), clock, options).await;
        let tenants = &core.handle().control.tenants;
        let limit = |name: &str| tenants.get(name).unwrap().1.metrics.sampling.min_probability;
        let apply = async |name: &str, min_probability| {
            let mut spec = TenantSpec::default();
            spec.metrics.sampling.min_probability = min_probability;
            let spec = |revision| TenantSpec { revision, ..spec };
            tenants.apply(Tenant::new(name).unwrap(), spec, false).await.unwrap();
            limit(name)
        };
        assert_eq!(limit("default"), of_default);
        assert_eq!(apply("default", None).await, of_default);
        assert_eq!(tenants.list().await[0].has_unlimited_weights, of_default.is_none());
        assert_eq!(apply("shop", None).await, Some(0.01));
        assert_eq!(apply("shop", Some(0.001)).await, Some(0.001));
        assert_eq!(apply("shop", None).await, Some(0.01));
    }
}
