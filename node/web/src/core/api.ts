import { signal } from "@preact/signals";
import type { Labels } from "./responses";

export type { Labels };
export type Parameters = Record<string, string | number | undefined>;

/** A sample of a native histogram, without its buckets. */
export type HistogramSample = [seconds: number, histogram: { count: string; sum: string }];

export interface Answer<T> {
  data: T;
  warnings?: string[];
  infos?: string[];
}

export interface RequestOptions {
  signal?: AbortSignal;
  /** The age in seconds up to which the answer to another viewer will do. With 0, the answer is computed anew. */
  maxAge?: number;
}

export class ApiError extends Error {
  constructor(
    message: string,
    readonly status = 0,
  ) {
    super(message);
  }
}

const MAX_URL_BYTES = 6000;
const TIMEOUT_MS = 60_000;

/** The API key is sent in a header and never in a cookie, so pages of other sites cannot use it. */
export const keyHeaders: Record<string, string> = JSON.parse(sessionStorage.headers ?? "{}");
export const hasKey = "X-API-Key" in keyHeaders;
/** The server's reason for requiring an API key, or another one. */
export const keyRefusal = signal<string>();

export function changeKey(key = "", tenant = "") {
  sessionStorage.headers = JSON.stringify({
    ...(key && { "X-API-Key": key }),
    ...(tenant && { "X-Scope-OrgID": tenant }),
  });
  location.reload();
}

export async function api<T>(
  path: string,
  parameters: Parameters = {},
  options: RequestOptions = {},
): Promise<Answer<T>> {
  const { signal, maxAge = 5 } = options;
  const form = toSearch(parameters);
  const url = `api/v1/${path}${form.size ? `?${form}` : ""}`;
  const init = { signal: AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), ...(signal ? [signal] : [])]) };
  const request =
    url.length > MAX_URL_BYTES
      ? fetch(`api/v1/${path}`, { ...init, headers: keyHeaders, method: "POST", body: form })
      : fetch(url, {
          ...init,
          headers: { ...keyHeaders, ...(maxAge > 0 && { "Cache-Control": `max-age=${maxAge}` }) },
        });
  const reply = await request.catch(() => Promise.reject(new ApiError("The server does not answer.")));
  const answer = await reply.json().catch(() => ({ error: `The server answers with HTTP status ${reply.status}.` }));
  if (reply.status === 401) keyRefusal.value = answer.error;
  if (answer.status !== "success") throw new ApiError(answer.error, reply.status);
  return answer;
}

export function toSearch(parameters: Parameters): URLSearchParams {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined);
  return new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
}

/** Evaluates a query that returns an instant vector. */
export async function instant(query: string, timeMs: number, options?: RequestOptions) {
  type Vector = { result: { metric: Labels; value: [number, string] }[] };
  const { data } = await api<Vector>("query", { query, time: timeMs / 1000 }, options);
  return data.result.map(({ metric, value }) => ({ labels: metric, value: Number(value[1]) }));
}
