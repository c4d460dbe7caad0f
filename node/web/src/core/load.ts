import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { ApiError } from "./http";
import { from, refreshedAt, to } from "./time";
import { selectedLabels } from "./url";

/** What is slow to load is refreshed less often, so that an open tab does not keep the server busy. */
const REST_FACTOR = 5;
const MAX_REST_MS = 60_000;

export interface Loaded<T> {
  data?: T;
  error?: ApiError;
  /** Whether the data or error still belongs to an earlier key, time range or selection, or there is none yet. */
  isStale: boolean;
}

/**
 * Loads data when the key, the time range or a selector changes, and at each refresh. The earlier data stays until the
 * new data has arrived. Nothing is loaded while the key is `undefined`.
 */
export function useLoad<T>(key: unknown, load: (signal: AbortSignal) => Promise<T>): Loaded<T> {
  const id = JSON.stringify([key, from.value, to.value, selectedLabels.value]);
  const [state, setState] = useState<{ id?: string; data?: T; error?: ApiError }>({});
  const running = useRef<AbortController | undefined>(undefined);
  const restsUntil = useRef(0);

  useLayoutEffect(
    () => () => {
      running.current?.abort();
      running.current = undefined;
      restsUntil.current = 0;
    },
    [id],
  );
  useLayoutEffect(() => {
    // A refresh does not interrupt a slow request, which would then never end.
    const began = performance.now();
    if (key === undefined || running.current || began < restsUntil.current) return;
    // The server logs each request that it forbids, and would forbid it again.
    if (state.id === id && state.error?.status === 403) return;
    const { signal } = (running.current = new AbortController());
    const finish = (next: Parameters<typeof setState>[0]) => {
      if (signal.aborted) return;
      running.current = undefined;
      restsUntil.current = began + Math.min(REST_FACTOR * (performance.now() - began), MAX_REST_MS);
      setState(next);
    };
    load(signal).then(
      (data) => finish({ id, data }),
      (error) => finish((old) => ({ id, error, data: old.id === id ? old.data : undefined })),
    );
  }, [id, refreshedAt.value]);

  return { data: state.data, error: state.error, isStale: state.id !== id };
}
