import { ApiError, type HttpRequest, describeStatus, send } from "./http";
import { keyHeaders, keyRefusal } from "./key";
import type { Labels } from "./responses";
import { checkSession, user } from "./session";
import { viewTenant } from "./tenant";
import { type Parameters, toSearch } from "./url";

export type { Labels, Parameters };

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

const MAX_URL_BYTES = 6000;

export async function api<T>(
  path: string,
  parameters: Parameters = {},
  options: RequestOptions = {},
): Promise<Answer<T>> {
  const { signal, maxAge = 5 } = options;
  const form = toSearch(parameters);
  const url = `api/v1/${path}${form.size ? `?${form}` : ""}`;
  const reply =
    url.length > MAX_URL_BYTES
      ? await sendAuthorized(`api/v1/${path}`, { signal, method: "POST", body: form })
      : await sendAuthorized(url, { signal, headers: maxAge > 0 ? { "Cache-Control": `max-age=${maxAge}` } : {} });
  const answer = await reply.json().catch(() => ({ error: describeStatus(reply) }));
  if (reply.status === 401 && !user.value) keyRefusal.value = answer.error;
  if (answer.status !== "success") throw new ApiError(answer.error, reply.status);
  return answer;
}

/** Sends a request with the credentials and the tenant. If the session needs a refresh, it is sent again after that. */
export async function sendAuthorized(url: string, request: HttpRequest): Promise<Response> {
  const headers: Record<string, string> = { ...request.headers, ...keyHeaders };
  if (viewTenant.value) headers["X-Scope-OrgID"] = viewTenant.value;
  const reply = await send(url, { ...request, headers });
  if (reply.status !== 401 || !user.value) return reply;
  await checkSession();
  return user.value ? send(url, { ...request, headers }) : reply;
}

/** Evaluates a query that returns an instant vector. */
export async function instant(query: string, timeMs: number, options?: RequestOptions) {
  type Vector = { result: { metric: Labels; value: [number, string] }[] };
  const { data } = await api<Vector>("query", { query, time: timeMs / 1000 }, options);
  return data.result.map(({ metric, value }) => ({ labels: metric, value: Number(value[1]) }));
}
