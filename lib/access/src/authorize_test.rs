//! Tests of which requests each policy allows.

use http::{HeaderMap, HeaderName};
use tributary_model::Tenant;
use tributary_time::Timestamp;

use crate::KeyPolicy::{Ignored, Optional, Required};
use crate::Permission::{ChangeRules, Data, Observe, Operate, ReadRules, ReadTenants};
use crate::Scope::{Delete, Read, Rules, Write};
use crate::authorize::Authorizer;
use crate::{
    Denied, Fingerprint, Key, KeyPolicy, Permission, Principal, Role, TenantRegistry, TenantSpec,
};

/// The tenants `a` and `b`, and API keys whose secrets say what they are.
fn tenant_registry() -> TenantRegistry {
    let tenant = |name: &&str| Tenant::new(name).unwrap();
    let role_for = |names: &[&str]| Role::Tenants {
        tenants: names.iter().map(tenant).collect(),
        scopes: [Write, Read].into(),
    };
    let keys = [
        ("of-a", role_for(&["a"]), None),
        ("of-both", role_for(&["a", "b"]), Some(11)),
        ("expired", role_for(&["a"]), Some(10)),
        ("team", Role::Tenants { tenants: [tenant(&"a")].into(), scopes: [Rules].into() }, None),
        ("operator", Role::Operator { is_read_only: false }, None),
        ("observer", Role::Operator { is_read_only: true }, None),
    ];
    let keys = keys.map(|(name, role, expires_ms)| {
        let expires = expires_ms.map(Timestamp::from_ms);
        (
            Fingerprint::digest(name),
            Key { name: name.into(), role, created: Timestamp::EPOCH, expires },
        )
    });
    let tenants = ["a", "b"].iter().map(|name| (tenant(name), TenantSpec::default())).collect();
    TenantRegistry { tenants, keys: keys.into(), ..TenantRegistry::first() }
}

/// `headers` has lines of the form `name: value`. Returns the tenant.
fn decide(
    tenant_registry: &TenantRegistry,
    policy: KeyPolicy,
    headers: &str,
    wanted: Permission,
) -> Result<String, Denied> {
    let headers: HeaderMap = headers
        .lines()
        .map(|line| {
            let (name, value) = line.split_once(": ").unwrap();
            (HeaderName::try_from(name).unwrap(), value.parse().unwrap())
        })
        .collect();
    let authorizer = Authorizer {
        tenant_registry,
        probe_key: Fingerprint::digest("probe"),
        now: Timestamp::from_ms(10),
        principal: None,
    };
    authorizer.authorize(policy, &headers, wanted).map(|caller| caller.tenant.to_string())
}

fn check(policy: KeyPolicy, cases: &[(&str, Permission, Result<&str, Denied>)]) {
    for (headers, wanted, expected) in cases {
        let found = decide(&tenant_registry(), policy, headers, *wanted);
        assert_eq!(found, expected.clone().map(str::to_owned), "{headers} {wanted:?}");
    }
}

#[test]
fn a_key_is_found_in_all_forms_that_clients_send() {
    let forms = [
        "X-API-Key: of-a",
        "Authorization: Bearer of-a",
        "Authorization: bearer  of-a",
        "Authorization: Api-Key of-a",
        "Authorization: Basic dXNlcjpvZi1h",
        "Authorization: Basic Om9mLWE=",
    ];
    check(Required, &forms.map(|form| (form, Data(Write), Ok("a"))));
    let others = [
        "",
        "Authorization: of-a",
        "Authorization: Digest Om9mLWE=",
        "Authorization: Basic b2YtYQ==",
    ];
    check(Required, &others.map(|form| (form, Data(Write), Err(Denied::NoKey))));
}

#[test]
fn a_key_opens_only_its_tenants_and_scopes() {
    check(
        Required,
        &[
            ("X-API-Key: other", Data(Read), Err(Denied::UnknownKey)),
            ("X-API-Key: expired", Data(Read), Err(Denied::Expired)),
            ("X-API-Key: of-a", Data(Delete), Err(Denied::LacksScope(Delete))),
            ("X-API-Key: of-a\nX-Scope-OrgID: b", Data(Read), Err(Denied::OtherTenant)),
            ("X-API-Key: of-a", Observe, Err(Denied::NoOperator)),
            ("X-API-Key: of-both", Data(Read), Err(Denied::TenantNotNamed)),
            ("X-API-Key: of-both\nX-Tenant-ID: b", Data(Read), Ok("b")),
            ("X-API-Key: of-both\nX-Scope-OrgID: a|b", Data(Read), Err(Denied::SeveralTenants)),
            ("X-API-Key: operator", Operate, Ok("system")),
            ("X-API-Key: operator", Data(Write), Err(Denied::OperatorKey)),
            ("X-API-Key: operator\nX-Scope-OrgID: a", Data(Read), Err(Denied::OperatorKey)),
            ("X-API-Key: observer", Data(Read), Ok("system")),
            ("X-API-Key: observer", Operate, Err(Denied::ReadOnly)),
            ("X-API-Key: probe", Operate, Err(Denied::UnknownKey)),
        ],
    );
}

#[test]
fn rules_belong_to_their_team_and_to_operators() {
    check(
        Required,
        &[
            ("X-API-Key: team", ChangeRules, Ok("a")),
            ("X-API-Key: team", ReadRules, Ok("a")),
            ("X-API-Key: team", Data(Read), Err(Denied::LacksScope(Read))),
            ("X-API-Key: team\nX-Scope-OrgID: b", ChangeRules, Err(Denied::OtherTenant)),
            ("X-API-Key: team\nX-Scope-OrgID: b", ReadRules, Err(Denied::OtherTenant)),
            ("X-API-Key: of-a", ReadRules, Ok("a")),
            ("X-API-Key: of-a", ChangeRules, Err(Denied::LacksScope(Rules))),
            ("X-API-Key: operator\nX-Scope-OrgID: b", ChangeRules, Ok("b")),
            ("X-API-Key: observer\nX-Scope-OrgID: b", ReadRules, Ok("b")),
            ("X-API-Key: observer\nX-Scope-OrgID: b", ChangeRules, Err(Denied::ReadOnly)),
            ("X-API-Key: probe", ChangeRules, Err(Denied::UnknownKey)),
        ],
    );
}

#[test]
fn on_loopback_only_what_the_cluster_knows_picks_a_tenant() {
    check(
        Optional,
        &[
            ("", Operate, Ok("default")),
            ("X-API-Key: placeholder\nX-Scope-OrgID: other", Data(Write), Ok("default")),
            ("X-API-Key: of-a", Data(Write), Ok("a")),
            ("X-Scope-OrgID: b", Data(Write), Ok("b")),
        ],
    );
}

#[test]
fn behind_a_proxy_the_header_names_any_tenant() {
    check(
        Ignored,
        &[
            ("X-API-Key: of-a", Data(Write), Ok("default")),
            ("X-Scope-OrgID: other", Data(Write), Ok("other")),
            ("X-Scope-OrgID: system", Data(Write), Err(Denied::SystemTenant)),
            ("X-Scope-OrgID: other", Observe, Err(Denied::NoOperator)),
            // The client has sent one header, and the proxy has added the other.
            ("X-Scope-OrgID: a\nX-Tenant-ID: b", Data(Read), Err(Denied::InvalidTenant)),
        ],
    );
}

#[test]
fn a_node_without_a_registry_lets_clients_try_again() {
    for policy in [Optional, Ignored, Required] {
        let denied = decide(&TenantRegistry::default(), policy, "X-API-Key: of-a", Data(Write));
        assert_eq!(denied.unwrap_err().status(), 503);
    }
}

#[test]
fn edges_know_only_read_only_operator_keys() {
    let edge_registry = tenant_registry().for_edge(None);
    assert_eq!(
        decide(&edge_registry, Required, "X-API-Key: operator", Observe),
        Err(Denied::UnknownKey)
    );
    assert!(decide(&edge_registry, Required, "X-API-Key: observer", Observe).is_ok());
}

#[test]
fn a_list_needs_the_scope_for_each_of_its_tenants() {
    let too_long = format!("X-API-Key: of-a\nX-Scope-OrgID: {}", ["a"; 33].join("|"));
    check(
        Required,
        &[
            ("X-API-Key: of-both\nX-Scope-OrgID: b|a", ReadTenants, Ok("a")),
            ("X-API-Key: of-both\nX-Scope-OrgID: a|", ReadTenants, Err(Denied::OtherTenant)),
            ("X-API-Key: of-a\nX-Scope-OrgID: a|b", ReadTenants, Err(Denied::OtherTenant)),
            ("X-API-Key: operator\nX-Scope-OrgID: system|a", ReadTenants, Err(Denied::OperatorKey)),
            ("X-Scope-OrgID: a|b", ReadTenants, Err(Denied::NoKey)),
            (&too_long, ReadTenants, Err(Denied::TooManyTenants)),
        ],
    );
    check(Optional, &[("X-Scope-OrgID: a|unknown", ReadTenants, Err(Denied::OtherTenant))]);
}

#[test]
fn the_scope_of_one_role_does_not_apply_to_the_tenant_of_another() {
    let roles = [("a", Read), ("b", Delete), ("deleted", Read)]
        .map(|(name, scope)| Role::Tenants {
            tenants: [Tenant::new(name).unwrap()].into(),
            scopes: [scope].into(),
        })
        .into();
    let principal =
        Some(&Principal { name: "user:1".into(), roles, expires: Timestamp::from_ms(10) });
    let decide = |tenant: &str, wanted, now_ms| {
        let now = Timestamp::from_ms(now_ms);
        let mut headers = HeaderMap::new();
        headers.insert("x-scope-orgid", tenant.parse().unwrap());
        let probe_key = Fingerprint::digest("probe");
        let authorizer =
            Authorizer { tenant_registry: &tenant_registry(), probe_key, now, principal };
        authorizer.authorize(Required, &headers, wanted).map(|caller| caller.name)
    };
    assert_eq!(decide("a", Data(Read), 9), Ok("user:1".into()));
    assert_eq!(decide("a", Data(Read), 10), Err(Denied::PrincipalExpired));
    for (tenant, wanted) in
        [("a", Data(Delete)), ("a|b", ReadTenants), ("deleted", Data(Read)), ("a", Observe)]
    {
        assert!(
            matches!(decide(tenant, wanted, 9), Err(Denied::NotGranted { .. })),
            "{tenant} {wanted:?}"
        );
    }
}
