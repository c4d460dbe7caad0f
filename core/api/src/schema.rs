//! The JSON Schemas of the API's responses, from which a test of the node generates
//! `docs/reference/openapi.json`.

use std::collections::BTreeMap;

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value};
use tributary_admin_proto::json::ClusterSummary;
use tributary_admin_proto::{AuditList, CardinalityReport, TemplateList};
use tributary_incidents::{Explanation, Heatmap, Overview};

use crate::extensions::{admin, cluster, incidents, regions, slos, slow_queries};
use crate::prometheus::status;
use crate::request::error::ErrorBody;

pub struct ResponseSchemas {
    /// The JSON schema of the successful response of each route that only Tributary has, by path.
    pub successes: BTreeMap<&'static str, Schema>,
    pub error: Schema,
    /// The shared schemas to which the response schemas refer, as OpenAPI's `components.schemas`.
    pub components: Map<String, Value>,
}

impl ResponseSchemas {
    pub fn generate() -> Self {
        let mut settings = SchemaSettings::draft2020_12().for_serialize();
        settings.definitions_path = "/components/schemas".into();
        let generator = &mut settings.into_generator();
        let successes = BTreeMap::from([
            ("/api/v1/admin/tsdb/scrub", success::<admin::ScrubResponse>(generator)),
            ("/api/v1/audit", success::<AuditList>(generator)),
            ("/api/v1/causes", success::<Explanation>(generator)),
            ("/api/v1/heatmap", success::<Heatmap>(generator)),
            ("/api/v1/incidents", success::<incidents::IncidentList>(generator)),
            ("/api/v1/services", success::<Overview>(generator)),
            ("/api/v1/slos", success::<slos::ErrorBudgets>(generator)),
            ("/api/v1/status/cardinality", success::<CardinalityReport>(generator)),
            ("/api/v1/status/cluster", success::<ClusterSummary>(generator)),
            ("/api/v1/status/edges", success::<cluster::EdgeList>(generator)),
            ("/api/v1/status/regions", success::<regions::Completeness>(generator)),
            ("/api/v1/status/rejections", success::<BTreeMap<String, u64>>(generator)),
            ("/api/v1/status/slow_queries", success::<slow_queries::SlowQueryList>(generator)),
            ("/api/v1/status/templates", success::<TemplateList>(generator)),
            ("/api/v1/status/web_ui", success::<status::ServerSettings>(generator)),
        ]);
        let error = generator.subschema_for::<ErrorBody>();
        ResponseSchemas { successes, error, components: generator.take_definitions(true) }
    }
}

/// The envelope of a successful response whose `data` has the type `T`.
fn success<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "properties": {
            "status": { "const": "success" },
            "data": generator.subschema_for::<T>(),
            "warnings": generator.subschema_for::<Vec<String>>(),
            "infos": generator.subschema_for::<Vec<String>>(),
        },
        "required": ["status", "data"],
    })
}
