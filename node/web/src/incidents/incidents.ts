import { api } from "../core/api";
import { compact, duration } from "../core/format";
import { useLoad } from "../core/load";
import { selectedMatch } from "../core/promql";
import type { Impact, Incident, IncidentList } from "../core/responses";
import { now } from "../core/status";
import { SECOND, period } from "../core/time";
import { href } from "../core/url";

/** The incidents that overlap the range, withdrawn ones included, and how far the range has been examined. */
export function useIncidents() {
  return useLoad("incidents", async (signal) => {
    const parameters = { ...period.value, match: selectedMatch() };
    return (await api<IncidentList>("incidents", parameters, { signal })).data;
  });
}

/** The root of a widespread incident is no node. */
export const isRootOf = (incident: Incident, name: string) => !incident.isWidespread && incident.root === name;

export function nodesOf({ root, isWidespread, services, calls }: Incident): string[] {
  return [...(isWidespread ? [] : [root]), ...services, ...calls.flat()];
}

export const affectedBy = (incident: Incident) =>
  [...new Set([incident.service, ...incident.services])].filter((name) => !isRootOf(incident, name));

export const durationOf = ({ since, until }: Incident) => duration((until ?? now.value) - since);

/** A link to the map of the incident's path. */
export const pathHref = ({ id }: Incident) => href("map", { incident: id });

/** What an incident or a change has cost beyond the usual, from its start to its end. */
export function describeImpact({ failedRequests, addedSeconds, missingRequests }: Impact): string {
  const parts = [
    failedRequests && `${compact(failedRequests)} failed requests`,
    addedSeconds && `${duration(addedSeconds * SECOND)} of added waiting over all requests`,
    missingRequests && `${compact(missingRequests)} missing requests`,
  ];
  return parts.filter(Boolean).join(", ") || "–";
}
