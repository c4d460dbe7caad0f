//! `tributary ctl rule`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tributary_admin_proto::{
    ApplyRulesRequest, BackfillRequest, BackfillStatus, DeleteRulesRequest, GetRuleFileRequest,
    ListRulesResponse, PauseRulesRequest, RuleEvaluation, RuleFile, RuleGap, RuleGroupStatus,
    RulesOfTenant,
};
use tributary_model::rfc3339;
use tributary_rules::{BUILT_IN, format_duration, parse_duration};
use tributary_runtime::{Clock, SystemClock};
use tributary_time::{Millis, Timestamp};

use crate::client::{AdminArgs, Denied, Output, print_json};
use crate::rule_checks::{check, test};
use crate::table::{age, printable, table, time};

const PROGRESS_EVERY: Duration = Duration::from_millis(500);

#[derive(Args)]
pub struct TenantArgs {
    #[arg(long, default_value = "default")]
    pub(crate) tenant: String,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

impl TenantArgs {
    /// A request for the tenant's data or rules, which is authorized as one over HTTP is.
    pub(crate) fn request<T>(&self, message: T) -> Result<tonic::Request<T>> {
        let tenant = &self.tenant;
        let named =
            tenant.parse().with_context(|| format!("{tenant:?} is not the name of a tenant"))?;
        let mut request = tonic::Request::new(message);
        request.metadata_mut().insert("x-scope-orgid", named);
        Ok(request)
    }
}

#[derive(Subcommand)]
pub enum RuleCommand {
    /// Uploads Prometheus rule files or PrometheusRule resources to the cluster. Each replaces the file with the same path
    Apply {
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
        #[command(flatten)]
        tenant_args: TenantArgs,
    },
    /// Lists the rule groups and their rules, with their lag, cost, errors and warnings, and the
    /// periods that need a backfill
    List(TenantArgs),
    /// Prints a rule file of the cluster
    Show {
        file: String,
        #[command(flatten)]
        tenant_args: TenantArgs,
    },
    /// Deletes rule files. The series that they have recorded are kept
    Delete {
        #[arg(value_name = "FILE", required = true)]
        files: Vec<String>,
        #[command(flatten)]
        tenant_args: TenantArgs,
    },
    /// Stops evaluating a tenant's own rules until they are resumed. Their alerts resolve
    Pause {
        /// Also pauses the tenant's SLOs and its search for incidents
        #[arg(long)]
        slos: bool,
        #[command(flatten)]
        tenant_args: TenantArgs,
    },
    /// Evaluates a tenant's paused rules again, from where they have stopped
    Resume(TenantArgs),
    /// Evaluates recording rules over a past time range in the background, and replaces recorded
    /// values that differ
    Backfill(BackfillArgs),
    /// Checks rule files, without a cluster
    Check {
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
    /// Runs unit tests in the format of `promtool test rules`, without a cluster
    Test {
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
    },
}

#[derive(Args)]
pub struct BackfillArgs {
    /// Start of the range: a duration before now, such as 30d, or a time such as
    /// 2026-01-02T15:04:05Z
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    from: Timestamp,
    /// End of the range [default: now]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    to: Option<Timestamp>,
    /// Only the rules of this file
    #[arg(long)]
    file: Option<String>,
    /// Only the rules of this rule group
    #[arg(long)]
    group: Option<String>,
    /// Only the rules that record this metric
    #[arg(long)]
    rule: Option<String>,
    /// Waits until the backfill has finished
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    tenant_args: TenantArgs,
}

pub(crate) async fn run(command: RuleCommand) -> Result<()> {
    match command {
        RuleCommand::Apply { files, tenant_args } => {
            let TenantArgs { tenant, admin } = &tenant_args;
            let files = check(&files).context("no file was applied")?;
            let lines: String = files
                .iter()
                .map(|(file, rules)| {
                    format!("applied {} to the tenant {tenant} (rules: {rules})\n", file.name)
                })
                .collect();
            let names: Vec<_> = files.iter().map(|(file, _)| file.name.clone()).collect();
            let files = files
                .into_iter()
                .map(|(file, _)| RuleFile { name: file.name, yaml: file.text })
                .collect();
            let request =
                tenant_args.request(ApplyRulesRequest { tenant: tenant.clone(), files })?;
            let changed = admin.call(async |core| core.apply_rules(request).await).await?;
            match admin.output {
                Output::Json => print_json(&json!({ "applied": names })),
                Output::Table => print!("{lines}"),
            }
            for pause in changed.pauses {
                eprintln!("Paused: {pause}");
            }
        }
        RuleCommand::List(tenant_args) => {
            match (list(&tenant_args).await?, tenant_args.admin.output) {
                (
                    ListRulesResponse { groups, backfills, unreadable, pauses, evaluator },
                    Output::Json,
                ) => {
                    print_json(&json!({
                        "evaluator": evaluator,
                        "unreadable": unreadable,
                        "pauses": pauses,
                        "groups": groups.iter().map(group_to_json).collect::<Vec<_>>(),
                        "backfills": backfills.iter().map(backfill_to_json).collect::<Vec<_>>(),
                    }));
                }
                (answer, Output::Table) => print_list(&answer, &tenant_args.tenant),
            }
        }
        RuleCommand::Show { file, tenant_args } => {
            let request = tenant_args
                .request(GetRuleFileRequest { tenant: tenant_args.tenant.clone(), name: file })?;
            let file =
                tenant_args.admin.call(async |core| core.get_rule_file(request).await).await?;
            print_file(&file.yaml, tenant_args.admin.output)?;
        }
        RuleCommand::Delete { files, tenant_args } => {
            let names = files.iter().map(|file| file.trim_start_matches("./").into()).collect();
            let request = tenant_args
                .request(DeleteRulesRequest { tenant: tenant_args.tenant.clone(), names })?;
            tenant_args.admin.call(async |core| core.delete_rules(request).await).await?;
            match tenant_args.admin.output {
                Output::Json => print_json(&json!({ "deleted": files })),
                Output::Table => {
                    for file in &files {
                        println!("deleted {file}");
                    }
                }
            }
        }
        RuleCommand::Pause { slos, tenant_args } => pause(tenant_args, slos).await?,
        RuleCommand::Resume(tenant_args) => resume(tenant_args).await?,
        RuleCommand::Backfill(args) => backfill(args).await?,
        RuleCommand::Check { files } => {
            for (file, rules) in check(&files)? {
                println!("{} is valid (rules: {rules})", file.name);
            }
        }
        RuleCommand::Test { files } => test(&files).await?,
    }
    Ok(())
}

async fn list(tenant_args: &TenantArgs) -> Result<ListRulesResponse> {
    let request = tenant_args.request(RulesOfTenant { tenant: tenant_args.tenant.clone() })?;
    tenant_args.admin.call(async |core| core.list_rules(request).await).await
}

async fn pause(TenantArgs { tenant, admin }: TenantArgs, includes_slos: bool) -> Result<()> {
    let request = PauseRulesRequest { tenant: tenant.clone(), includes_slos };
    admin.call(async |core| core.pause_rules(request).await).await?;
    let paused = match tenant.as_str() {
        "system" => "own rules, and not the built-in alerts,",
        _ if includes_slos => "rules, SLOs and incidents",
        _ => "rules",
    };
    match admin.output {
        Output::Json => print_json(&json!({ "paused": tenant })),
        Output::Table => println!(
            "The {paused} of the tenant {tenant} are paused. 'tributary ctl rule resume --tenant {tenant}' resumes them."
        ),
    }
    Ok(())
}

async fn resume(TenantArgs { tenant, admin }: TenantArgs) -> Result<()> {
    let request = RulesOfTenant { tenant: tenant.clone() };
    let was_paused = admin.call(async |core| core.resume_rules(request).await).await?.was_paused;
    match admin.output {
        Output::Json => print_json(&json!({ "tenant": tenant, "was_paused": was_paused })),
        Output::Table if was_paused => {
            println!("Nothing of the tenant {tenant} is paused any more.");
        }
        Output::Table => println!("The rules of the tenant {tenant} were not paused."),
    }
    Ok(())
}

async fn backfill(
    BackfillArgs { from, to, file, group, rule, wait, tenant_args }: BackfillArgs,
) -> Result<()> {
    let [file, group, rule] = [file, group, rule].map(Option::unwrap_or_default);
    let request = BackfillRequest {
        tenant: tenant_args.tenant.clone(),
        file,
        group,
        rule,
        from_ms: from.as_ms(),
        to_ms: to.unwrap_or(Timestamp::MAX).as_ms(),
    };
    let mut status =
        tenant_args.admin.call(async |core| core.start_backfill(request).await).await?;
    while wait && !status.is_finished {
        tokio::time::sleep(PROGRESS_EVERY).await;
        let backfills = match list(&tenant_args).await {
            Err(error) if error.is::<Denied>() => return Err(error),
            // The core may be restarting.
            answer => answer.unwrap_or_default().backfills,
        };
        let is_same = |other: &BackfillStatus| {
            (other.ordered_ms, &other.request) == (status.ordered_ms, &status.request)
        };
        let Some(latest) = backfills.into_iter().find(is_same) else { continue };
        if latest.permille / 100 > status.permille / 100 && !latest.is_finished {
            eprintln!("{} % done", latest.permille / 10);
        }
        status = latest;
    }
    match tenant_args.admin.output {
        Output::Json => print_json(&backfill_to_json(&status)),
        Output::Table if wait => print_backfill(&status),
        Output::Table => println!(
            "The backfill runs in the background. 'tributary ctl rule list' shows its progress."
        ),
    }
    ensure!(status.errors.is_empty(), "some rules were skipped");
    Ok(())
}

fn print_list(list: &ListRulesResponse, tenant: &str) {
    let ListRulesResponse { groups, backfills, unreadable, pauses, evaluator } = list;
    let header =
        ["FILE", "GROUP", "RULES", "INTERVAL", "EVALUATED", "LAG", "TOOK", "FIRING", "PENDING"]
            .map(str::to_owned);
    let rows = groups.iter().map(|group| {
        let RuleGroupStatus {
            file,
            name,
            rules,
            interval_ms,
            evaluated_ms,
            lag_ms,
            seconds,
            firing,
            pending,
            ..
        } = group.clone();
        let lag = lag_ms.map(|lag_ms| Millis::from_ms(lag_ms).to_duration());
        [
            file,
            name,
            rules.to_string(),
            format_duration(Millis::from_ms(interval_ms)),
            age(evaluated_ms),
            lag.map_or("-".into(), |lag| time(lag.as_secs())),
            took(seconds),
            firing.to_string(),
            pending.to_string(),
        ]
    });
    print!("{}", table([header].into_iter().chain(rows).collect()));
    print_evaluations(groups);
    if !evaluator.is_empty() {
        println!("\nEvaluator: {evaluator}");
    }
    for pause in pauses {
        println!("Paused: {pause}");
    }
    for error in unreadable {
        println!("Error: {error}");
    }
    let mut gaps = BTreeMap::<_, Vec<String>>::new();
    for group in groups {
        for error in &group.errors {
            println!("Error in the rule group {} of {}: {error}", group.name, group.file);
        }
        for RuleEvaluation { rule, warnings, .. } in &group.evaluations {
            for warning in warnings {
                let warning = printable(&format!("{rule}: {warning}"));
                println!("Warning in the rule group {} of {}: {warning}", group.name, group.file);
            }
        }
        for RuleGap { from_ms, to_ms, reason } in &group.gaps {
            let [from, to] = [*from_ms, *to_ms].map(Timestamp::from_ms);
            gaps.entry((from, to, reason))
                .or_default()
                .push(format!("{} of {}", group.name, group.file));
        }
    }
    for ((from, to, reason), groups) in &gaps {
        let [from, to] = [*from, *to].map(rfc3339::format);
        println!(
            "From {from} to {to}, recorded values are incomplete, because {reason}. Rule groups: {}.",
            groups.join(", ")
        );
    }
    if let Some((from, ..)) = gaps.keys().next() {
        let to = gaps.keys().map(|(_, to, _)| *to).max().unwrap_or(*from);
        let [from, to] = [from.floor(Millis::SECOND), to.ceil(Millis::SECOND)].map(rfc3339::format);
        println!(
            "'tributary ctl rule backfill --tenant {tenant} --from {from} --to {to}' replaces them. It uses the rules as they are now, and also computes series that were deleted."
        );
    }
    for backfill in backfills {
        if !backfill.is_finished || !backfill.errors.is_empty() || backfill.is_healing {
            print_backfill(backfill);
        }
    }
}

/// Prints the cost of each rule's last evaluation, unless no rule has been evaluated. The built-in
/// rules are left out, since they are many, and users cannot change them.
fn print_evaluations(groups: &[RuleGroupStatus]) {
    let mut rows = vec![["FILE", "GROUP", "RULE", "TOOK", "RESULTS"].map(str::to_owned)];
    for group in groups.iter().filter(|group| !group.file.starts_with(BUILT_IN)) {
        for evaluation in &group.evaluations {
            rows.push([
                group.file.clone(),
                group.name.clone(),
                evaluation.rule.clone(),
                took(evaluation.seconds),
                evaluation.results.to_string(),
            ]);
        }
    }
    if rows.len() > 1 {
        print!("\n{}", table(rows));
    }
}

fn took(seconds: f32) -> String {
    format!("{:.0} ms", seconds * 1000.0)
}

pub(crate) fn print_file(yaml: &str, output: Output) -> Result<()> {
    match output {
        Output::Json => print_json(&serde_saphyr::from_str::<Value>(yaml)?),
        Output::Table => print!("{yaml}"),
    }
    Ok(())
}

fn print_backfill(status: &BackfillStatus) {
    let BackfillStatus { request, permille, is_finished, errors, late_edges, is_healing, .. } =
        status;
    let [from, to] = request
        .as_ref()
        .map_or([0, 0], |request| [request.from_ms, request.to_ms])
        .map(Timestamp::from_ms)
        .map(rfc3339::format);
    let progress =
        if *is_finished { "has finished".into() } else { format!("is {} % done", permille / 10) };
    println!("The backfill from {from} to {to} {progress}.");
    if !late_edges.is_empty() {
        println!("  It was started by the late data of {}.", late_edges.join(", "));
    } else if *is_healing {
        println!("  It was started by data that has arrived late.");
    }
    for error in errors {
        println!("  It skipped {error}");
    }
}

fn group_to_json(group: &RuleGroupStatus) -> Value {
    let gap =
        |gap: &RuleGap| json!({ "from_ms": gap.from_ms, "to_ms": gap.to_ms, "reason": gap.reason });
    json!({
        "file": group.file,
        "name": group.name,
        "rules": group.rules,
        "interval_ms": group.interval_ms,
        "evaluated_ms": group.evaluated_ms,
        "lag_ms": group.lag_ms,
        "seconds": group.seconds,
        "firing": group.firing,
        "pending": group.pending,
        "errors": group.errors,
        "gaps": group.gaps.iter().map(gap).collect::<Vec<_>>(),
        "evaluations": group.evaluations.iter().map(evaluation_to_json).collect::<Vec<_>>(),
    })
}

fn evaluation_to_json(evaluation: &RuleEvaluation) -> Value {
    json!({
        "rule": evaluation.rule,
        "seconds": evaluation.seconds,
        "results": evaluation.results,
        "warnings": evaluation.warnings,
    })
}

fn backfill_to_json(status: &BackfillStatus) -> Value {
    let BackfillRequest { file, group, rule, from_ms, to_ms, .. } =
        status.request.clone().unwrap_or_default();
    json!({
        "file": file,
        "group": group,
        "rule": rule,
        "from_ms": from_ms,
        "to_ms": to_ms,
        "ordered_ms": status.ordered_ms,
        "percent": f64::from(status.permille) / 10.0,
        "finished": status.is_finished,
        "errors": status.errors,
        "late_edges": status.late_edges,
        "is_healing": status.is_healing || !status.late_edges.is_empty(),
    })
}

pub(crate) fn parse_time(text: &str) -> Result<Timestamp, String> {
    if let Some(time) = rfc3339::parse(text) {
        return Ok(time);
    }
    match parse_duration(text) {
        Ok(before) => Ok(SystemClock.now() - before),
        Err(_) => Err("give a duration such as 30d, or a time such as 2026-01-02T15:04:05Z".into()),
    }
}
