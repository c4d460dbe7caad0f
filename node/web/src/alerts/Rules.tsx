import { api } from "../core/api";
import { duration, millis, plural } from "../core/format";
import { useLoad } from "../core/load";
import type { RuleGroupList, RuleGroupSummary, RuleSummary } from "../core/responses";
import { SECOND } from "../core/time";
import { queryHref } from "../core/url";
import { Card, Problem } from "../ui/Card";

/** The rule groups with their lag, and their rules with their cost, errors and warnings. */
export function Rules() {
  const { data, error } = useLoad("rules", (signal) =>
    api<RuleGroupList>("rules", { exclude_alerts: "true" }, { signal }),
  );
  const groups = data?.data.groups ?? [];
  const failed = groups.flatMap((group) => group.rules).filter((rule) => rule.health === "err");
  return (
    <Card title="Rules">
      <Problem error={error} />
      {failed.map((rule) => (
        <p class="message bad">
          {link(rule)} cannot be evaluated: {rule.lastError}
        </p>
      ))}
      {groups.map((group) => (
        <RuleGroup key={JSON.stringify([group.file, group.name])} group={group} />
      ))}
    </Card>
  );
}

function RuleGroup({ group }: { group: RuleGroupSummary }) {
  const warnings = group.rules.flatMap((rule) => rule.warnings ?? []);
  const lag = group.lag === undefined ? "not evaluated yet" : `lag ${duration(group.lag * SECOND)}`;
  return (
    <details>
      <summary>
        {group.name}{" "}
        <span class="muted">
          in {group.file}: {plural(group.rules.length, "rule")}, {lag}
        </span>{" "}
        {warnings.length > 0 && <span class="badge warn">{plural(warnings.length, "warning")}</span>}
      </summary>
      <ul class="rows rules">
        {group.rules.map((rule) => (
          <Rule rule={rule} />
        ))}
      </ul>
    </details>
  );
}

function Rule({ rule }: { rule: RuleSummary }) {
  return (
    <li>
      <div>
        {link(rule)} <code class="muted clip">{rule.query}</code>
        {rule.health !== "unknown" && (
          <span class="muted nowrap">
            {millis(rule.evaluationTime * SECOND)}, {plural(rule.results, "result")}
          </span>
        )}
      </div>
      {rule.warnings?.map((text) => (
        <p class="message">{text}</p>
      ))}
    </li>
  );
}

const link = (rule: RuleSummary) => <a href={queryHref(rule.query)}>{rule.name}</a>;
