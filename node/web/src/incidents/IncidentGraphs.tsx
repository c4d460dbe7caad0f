import type { ComponentChildren } from "preact";
import type { Labels } from "../core/api";
import { equal } from "../core/promql";
import type { Incident } from "../core/responses";
import { ENVIRONMENT_LABELS, selectedLabels } from "../core/url";
import type { Mark } from "../graph/Overlay";
import { Graphs } from "../service/Graphs";
import { Traces } from "../service/Traces";
import { useExemplars } from "../service/exemplars";
import { useScope } from "../service/scope";
import { Problem } from "../ui/Card";

/** The graphs and traces of the service in which an incident arises. The children stand beside the traces. */
export function IncidentGraphs({ incident, children }: { incident: Incident; children: ComponentChildren }) {
  const { service, since, until } = incident;
  const { scope: whole, error } = useScope(service);
  const place = placeOf(incident, whole?.dimensions ?? []);
  const scope = whole && {
    ...whole,
    matchers: [...whole.matchers, ...equal(place)],
    regions: place.region ? [place.region] : whole.regions,
  };
  const exemplars = useExemplars(scope);
  const marks: Mark[] = [{ time: since, text: "start", isOfIncident: true }];
  if (until !== null) marks.push({ time: until, text: "end", isOfIncident: true });
  return (
    <>
      <Problem error={error} />
      {scope && (
        <Graphs
          title={`Graphs of ${service}`}
          scope={scope}
          place={place}
          marks={marks}
          exemplars={exemplars.isStale ? [] : (exemplars.data ?? [])}
        />
      )}
      <div class="explanation">
        {children}
        <Traces loaded={exemplars} />
      </div>
    </>
  );
}

/** The labels of the incident's environment, and of its region if it has only one. The selectors override them. */
function placeOf({ environment, regions }: Incident, dimensions: string[]): Labels {
  const selected = selectedLabels.value;
  const place: Labels = {};
  const label = ENVIRONMENT_LABELS.find((label) => dimensions.includes(label));
  if (label && environment && !ENVIRONMENT_LABELS.some((label) => label in selected)) place[label] = environment;
  if (regions.length === 1 && regions[0] && !("region" in selected)) place.region = regions[0];
  return place;
}
