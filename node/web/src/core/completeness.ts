import { completeness, now } from "./status";

/** How long the engine holds the last complete value. After that, its values drop. */
const MAX_HOLD_MS = 60_000;

/** The time up to which a sum over the given regions, or else over all data, is complete. */
export function completeTo(regions: string[] = []): number {
  const status = completeness.value!;
  const ofAll = status.complete_to_ms ?? Infinity;
  const ofRegion = (name: string) => status.regions.find(({ region }) => region === name)?.complete_to_ms ?? ofAll;
  return regions.length ? Math.min(...regions.map(ofRegion)) : ofAll;
}

export const isBehind = (completeToMs: number) => now.value - completeToMs > MAX_HOLD_MS;
