import { type Labels, api } from "../core/api";
import { useLoad } from "../core/load";
import { equal, regionMatchers, selector } from "../core/promql";
import { period } from "../core/time";

export interface Cause {
  kind: "failures" | "slow" | "traffic";
  start: number;
  end: number;
  earlierStart: number;
  earlierEnd: number;
  /** Only causes of the kind `slow` have the means. */
  meanMs?: number;
  earlierMeanMs?: number;
  labels: Labels;
  implied: Labels;
  outcome: Labels;
  share: number;
  count: number;
  requests: number;
  earlierCount: number;
  earlierRequests: number;
  isEstimated: boolean;
}

export interface Explanation {
  offset: number | null;
  requests: number;
  causes: Cause[];
}

/** The causes among the service's requests that have the given labels. */
export function useExplanation(service: string, labels: Labels = {}) {
  return useLoad([service, labels], async (signal) => {
    const match = selector("", [...regionMatchers(), ...equal(labels)]) || undefined;
    return (await api<Explanation>("causes", { service, ...period.value, match }, { signal })).data;
  });
}
