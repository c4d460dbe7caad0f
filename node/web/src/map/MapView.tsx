import { useEffect, useMemo } from "preact/hooks";
import { kindOf } from "../calls/calls";
import { describeCoverage } from "../core/coverage";
import { clock, count, plural } from "../core/format";
import type { Overview } from "../core/responses";
import { parameters, serviceHref, update } from "../core/url";
import { IncidentList } from "../incidents/IncidentList";
import { secondsWithData, useOverview } from "../start/services";
import { Card, Problem, Warnings } from "../ui/Card";
import { Search, searchText } from "../ui/list";
import { CallTable } from "./CallTable";
import { Diagram } from "./Diagram";
import { nodesByName } from "./nodes";
import { BUSIEST_CALLS, NO_SELECTION, type Selection, select, showsOnlyOngoing } from "./selection";
import "./map.css";

export function MapView() {
  const { data, error, isStale } = useOverview();
  return (
    <>
      <Problem error={error} />
      {!data && !error && <p class="muted">Loading the map…</p>}
      <Warnings texts={data?.warnings} />
      {data && <ServiceMap overview={data} isStale={isStale} />}
    </>
  );
}

function ServiceMap({ overview, isStale }: { overview: Overview; isStale: boolean }) {
  const { focus, incident, show } = parameters.value;
  const choice = JSON.stringify([searchText(), focus, incident, show]);
  const nodes = useMemo(() => nodesByName(overview), [overview]);
  const selection = useMemo(() => select(overview, [...nodes.keys()]), [overview, choice]);
  // Links below the map select parts of it too.
  useEffect(() => void scrollTo(0, 0), [focus, incident]);
  if (!nodes.size) return <p class="message">There are no spans in this range.</p>;

  const { kind, names, calls, incidents } = selection;
  const note = `${kind === "all" ? "" : `${count(names.length)} of `}${plural(nodes.size, "node")}, ${plural(calls.length, "connection")} ${describeCoverage()}. Click a node to see its neighbours.`;
  const tools = (
    <>
      {kind === "focus" && kindOf(focus!, calls) === "service" && (
        <a class="button" href={serviceHref(focus!)}>
          Open the service
        </a>
      )}
      <SelectionPicker overview={overview} selection={selection} />
      <Search label="Search the map" />
    </>
  );
  return (
    <>
      <Card title="Map" note={note} tools={tools} isStale={isStale}>
        {names.length ? (
          <Diagram choice={choice} selection={selection} nodes={nodes} seconds={secondsWithData(overview)} />
        ) : (
          <p class="muted">No service or callee in this range has such a name.</p>
        )}
      </Card>
      <IncidentList incidents={incidents} isStale={isStale} />
      <CallTable overview={overview} selection={selection} isStale={isStale} />
    </>
  );
}

function SelectionPicker({
  overview: { incidents, calls },
  selection: { kind },
}: {
  overview: Overview;
  selection: Selection;
}) {
  const { focus, incident, search } = parameters.value;
  const choices = [
    { title: "Everything", isChosen: kind === "all", change: { show: "all" } as Record<string, string | undefined> },
  ];
  if (calls.length > BUSIEST_CALLS || kind === "busiest")
    choices.push({ title: "Busiest connections", isChosen: kind === "busiest", change: { show: "busiest" } });
  if (incidents.length)
    choices.push({
      title: showsOnlyOngoing(incidents) ? "Ongoing incidents" : "All incidents",
      isChosen: kind === "incidents",
      change: { show: "incidents" },
    });
  for (const { id, root, since } of incidents) {
    const isChosen = kind === "incident" && id === incident;
    choices.push({ title: `Incident of ${root}, ${clock(since)}`, isChosen, change: { incident: id } });
  }
  if (kind === "focus") choices.push({ title: `Neighbours of ${focus}`, isChosen: true, change: { focus } });
  if (kind === "search") choices.push({ title: "Search results", isChosen: true, change: { search } });
  return (
    <select
      class="map-picker"
      aria-label="Part of the map"
      value={choices.findIndex(({ isChosen }) => isChosen)}
      onChange={(event) => update({ ...NO_SELECTION, ...choices[event.currentTarget.selectedIndex].change })}
    >
      {choices.map(({ title }, i) => (
        <option value={i}>{title}</option>
      ))}
    </select>
  );
}
