import { describeCoverage } from "../core/coverage";
import { href } from "../core/url";
import { MODEL } from "../service/scope";
import { Card, Problem } from "../ui/Card";
import { UsageGraphs } from "./UsageGraphs";
import { UsageTable } from "./UsageTable";
import { useUsage } from "./usage";

const MAX_ROWS = 20;

/** The model calls on the overview and in the view of a service. It shows nothing if there are none. */
export function ModelsCard({ matchers, regions }: { matchers: string[]; regions?: string[] }) {
  const { data: usage, error, isStale } = useUsage(matchers, MODEL);
  if (!usage?.rows.length) return <Problem error={error} />;

  const link = <a href={href("models")}>Spend and forecast</a>;
  return (
    <Card title="Language models" note={`all calls ${describeCoverage()}`} tools={link} isStale={isStale}>
      <Problem error={error} />
      <UsageTable usage={usage} maxRows={MAX_ROWS} />
      <UsageGraphs usage={usage} matchers={matchers} regions={regions} />
    </Card>
  );
}
