import { describeCoverage } from "../core/coverage";
import { useLoad } from "../core/load";
import { selectedMatchers } from "../core/promql";
import { parameters, region, update } from "../core/url";
import { MODEL, labelTitle } from "../service/scope";
import { Card, Problem } from "../ui/Card";
import { CostChange } from "./CostChange";
import { MonthlySpend } from "./MonthlySpend";
import { UsageGraphs } from "./UsageGraphs";
import { UsageTable } from "./UsageTable";
import { loadGroupings } from "./metrics";
import { useUsage } from "./usage";
import "./models.css";

const MAX_ROWS = 50;

export function ModelsView() {
  const matchers = selectedMatchers();
  const by = parameters.value.by || MODEL;
  const groupings = useLoad(matchers, (signal) => loadGroupings(matchers, signal));
  const { data: usage, error, isStale } = useUsage(matchers, by);
  const regions = region.value === undefined ? undefined : [region.value];
  const picker = <GroupingPicker by={by} groupings={groupings.data ?? []} />;
  return (
    <>
      <Problem error={error ?? groupings.error} />
      <MonthlySpend matchers={matchers} />
      {usage?.rows.length === 0 && <NoCalls />}
      {usage && usage.rows.length > 0 && (
        <>
          <CostChange matchers={matchers} groupings={groupings.data} />
          <Card title="Model calls" note={describeCoverage()} tools={picker} isStale={isStale}>
            <UsageTable usage={usage} maxRows={MAX_ROWS} />
            <UsageGraphs usage={usage} matchers={matchers} regions={regions} isDetailed />
          </Card>
        </>
      )}
    </>
  );
}

function GroupingPicker({ by, groupings }: { by: string; groupings: string[] }) {
  return (
    <label class="tools">
      <span class="muted">Group by</span>
      <select value={by} onChange={(event) => update({ by: event.currentTarget.value })}>
        {[...new Set([...groupings, by])].map((label) => (
          <option value={label}>{labelTitle(label)}</option>
        ))}
      </select>
    </label>
  );
}

function NoCalls() {
  return (
    <Card title="No model calls" note={describeCoverage()}>
      <p>
        This view shows the calls, tokens and cost of language models. Choose a longer range, or instrument your model
        client with OpenTelemetry, OpenLLMetry, OpenInference, OpenLIT or the Vercel AI SDK, and send its spans to
        Tributary. They need no configuration here. See <code>docs/guides/language-models.md</code>.
      </p>
    </Card>
  );
}
