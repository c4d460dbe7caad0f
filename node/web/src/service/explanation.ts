import { type Labels, api } from "../core/api";
import { useLoad } from "../core/load";
import { equal, selectedMatchers, selector } from "../core/promql";
import type { Explanation } from "../core/responses";
import { period } from "../core/time";

/** The causes among the service's requests that have the given labels. Nothing is loaded without a service. */
export function useExplanation(service: string | undefined, labels: Labels = {}) {
  return useLoad(service === undefined ? undefined : [service, labels], async (signal) => {
    const match = selector("", [...selectedMatchers(), ...equal(labels)]) || undefined;
    const parameters = { service, ...period.value, match };
    return (await api<Explanation>("causes", parameters, { signal })).data;
  });
}
