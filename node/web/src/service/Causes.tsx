import type { Labels } from "../core/api";
import type { Loaded } from "../core/load";
import type { Cause, Explanation } from "../core/responses";
import { describeOffset } from "../start/services";
import { Card, Problem } from "../ui/Card";
import { CauseRow } from "./CauseRow";
import { useExplanation } from "./explanation";
import { filters } from "./scope";

/** The causes in the whole service, and above them those among the filtered requests. */
export function Causes({ service, loaded }: { service: string; loaded: Loaded<Explanation> }) {
  const isFiltered = Object.keys(filters()).length > 0;
  const hasLabels = loaded.data?.causes.some(({ labels }) => Object.keys(labels).some((name) => name !== "instance"));
  return (
    <Card title="What explains the change" note={hasLabels && "Click a row to filter the graphs and traces."}>
      {isFiltered && <h3>Within the filter</h3>}
      {isFiltered && <FilteredCauses service={service} causes={loaded.data?.causes ?? []} />}
      {isFiltered && <h3>In the whole service</h3>}
      <CauseList loaded={loaded} />
    </Card>
  );
}

function FilteredCauses({ service, causes }: { service: string; causes: Cause[] }) {
  const chosen = filters();
  const loaded = useExplanation(service, chosen);
  const isSelected = (labels: Labels) => Object.entries(labels).every(([name, value]) => chosen[name] === value);
  const selected = causes.filter((cause) => Object.keys(cause.labels).length && isSelected(cause.labels));
  if (selected.length && loaded.data?.requests && !loaded.data.causes.length) {
    // The requests of a new version have no earlier ones from which they could differ.
    const areNew = selected.some((cause) => !cause.earlierRequests);
    const sentence = areNew ? "These requests began with the change." : "The change is in these requests.";
    return <p class="muted">{sentence} No further label explains it.</p>;
  }
  return <CauseList loaded={loaded} isFiltered />;
}

function CauseList({ loaded, isFiltered = false }: { loaded: Loaded<Explanation>; isFiltered?: boolean }) {
  const { data, error, isStale } = loaded;
  return (
    <div class={isFiltered ? "filtered-causes" : ""} aria-busy={isStale}>
      <Problem error={error} />
      {!data && !error && <p class="muted">Comparing with the time before…</p>}
      {data?.causes.length === 0 && (
        <p class="muted">
          {data.requests
            ? `Failures, latency and traffic do not differ from ${describeOffset(data.offset)}.`
            : "There are no requests in this range."}
        </p>
      )}
      <ul class="rows">
        {data?.causes.map((cause) => (
          <li>
            <CauseRow cause={cause} isFiltered={isFiltered} />
          </li>
        ))}
      </ul>
    </div>
  );
}
