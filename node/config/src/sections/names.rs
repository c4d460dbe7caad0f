//! The names of span metrics.

use tributary_model::Naming;

use crate::yaml::choice;

choice! {
    /// Whose names span metrics have.
    pub enum Names { Tributary = "tributary", Otel = "otel", Tempo = "tempo", }
}

impl Names {
    pub fn naming(self) -> Naming {
        let usual = Naming::default();
        match self {
            Names::Tributary => usual,
            Names::Otel => Naming {
                calls: "traces_span_metrics_calls_total".into(),
                latency: "traces_span_metrics_duration_milliseconds".into(),
                ..usual
            },
            Names::Tempo => Naming {
                calls: "traces_spanmetrics_calls_total".into(),
                latency: "traces_spanmetrics_latency".into(),
                unit_ns: 1_000_000_000,
                service: "service".into(),
                ..usual
            },
        }
    }
}
