import { type Labels, api } from "../core/api";
import { useLoad } from "../core/load";
import { equal, regionMatchers, selector } from "../core/promql";
import type { Explanation } from "../core/responses";
import { period } from "../core/time";

/** The causes among the service's requests that have the given labels. */
export function useExplanation(service: string, labels: Labels = {}) {
  return useLoad([service, labels], async (signal) => {
    const match = selector("", [...regionMatchers(), ...equal(labels)]) || undefined;
    const parameters = { service, ...period.value, match, neighbours: "false" };
    return (await api<Explanation>("causes", parameters, { signal })).data;
  });
}
