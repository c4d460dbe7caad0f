//! The options by which `tributary ctl edge token` and `edge scope` describe the scope of an edge.

use clap::Args;
use tributary_access::stored::Field;
use tributary_config::Size;
use tributary_model::{EdgeScope, Tenant};
use tributary_proto::node;

#[derive(Args, Default, PartialEq)]
pub struct ScopeArgs {
    /// A tenant whose data the edge may send. It can be repeated. A token without it is for all
    /// tenants
    #[arg(long = "tenant", value_name = "TENANT", value_delimiter = ',', value_parser = Tenant::new)]
    tenants: Vec<Tenant>,
    /// Lets the edge send data of all tenants
    #[arg(long, conflicts_with = "tenants")]
    all_tenants: bool,
    /// An external label that all data of the edge has. It can be repeated. An empty value frees the
    /// label
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// The bytes of batches that a core accepts from the edge in a second, after decompression. More
    /// wait at the edge. A token without it has 16MiB
    #[arg(long, value_name = "SIZE")]
    max_rate: Option<Size>,
}

impl ScopeArgs {
    /// Returns `scope` with the changes that these options name, or `None` if no option is given.
    pub(crate) fn applied_to(self, mut scope: EdgeScope) -> Option<EdgeScope> {
        if self == ScopeArgs::default() {
            return None;
        }
        if self.all_tenants {
            scope.tenants = None;
        } else if !self.tenants.is_empty() {
            scope.tenants = Some(self.tenants.into_iter().collect());
        }
        scope.labels.extend(self.labels);
        scope.labels.retain(|_, value| !value.is_empty());
        scope.max_rate = self.max_rate.map_or(scope.max_rate, Size::get);
        Some(scope)
    }
}

pub(crate) fn read_scope(scope: Option<&node::EdgeScope>) -> Option<EdgeScope> {
    EdgeScope::from_field(scope?.clone())
}

/// Describes the scope of an edge in a few words, for a cell of a table.
pub(crate) fn describe(scope: Option<&node::EdgeScope>) -> String {
    read_scope(scope).map_or("all tenants; not confined".into(), |scope| scope.to_string())
}

fn parse_label(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write a label as NAME=VALUE")?;
    Ok((name.into(), value.into()))
}
