import type { Loaded } from "../core/load";
import type { Cause, Explanation } from "../core/responses";
import { Card, Problem } from "../ui/Card";
import { CauseRow } from "./CauseRow";
import { useExplanation } from "./explanation";
import { filters } from "./scope";

/** The causes in the whole service, and above them those among the filtered requests. Shows nothing without any. */
export function Causes({ service, loaded }: { service: string; loaded: Loaded<Explanation> }) {
  const isFiltered = Object.keys(filters()).length > 0;
  const filtered = useExplanation(isFiltered ? service : undefined, filters());
  const ofService = withLabels(loaded);
  const ofFilter = isFiltered && !filtered.isStale ? withLabels(filtered) : [];
  const error = loaded.error ?? (isFiltered ? filtered.error : undefined);
  if (!ofService.length && !ofFilter.length && !error) return null;

  const canFilter = ofService.some(({ labels }) => Object.keys(labels).some((name) => name !== "instance"));
  return (
    <Card
      title="What explains the change"
      note={canFilter && "Click a row to filter the graphs and traces."}
      isStale={loaded.isStale}
    >
      <Problem error={error} />
      {ofFilter.length > 0 && <h3>Within the filter</h3>}
      {ofFilter.length > 0 && <CauseList causes={ofFilter} isFiltered />}
      {ofFilter.length > 0 && ofService.length > 0 && <h3>In the whole service</h3>}
      <CauseList causes={ofService} isFiltered={false} />
    </Card>
  );
}

/** A cause without any label would only repeat the change. */
const withLabels = ({ data }: Loaded<Explanation>) =>
  data?.causes.filter(({ labels, outcome }) => Object.keys({ ...labels, ...outcome }).length > 0) ?? [];

function CauseList({ causes, isFiltered }: { causes: Cause[]; isFiltered: boolean }) {
  return (
    <ul class={`rows ${isFiltered ? "filtered-causes" : ""}`}>
      {causes.map((cause) => (
        <li>
          <CauseRow cause={cause} isFiltered={isFiltered} />
        </li>
      ))}
    </ul>
  );
}
