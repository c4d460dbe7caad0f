const TIMEOUT_MS = 60_000;

export class ApiError extends Error {
  constructor(
    message: string,
    readonly status = 0,
  ) {
    super(message);
  }
}

export type HttpRequest = RequestInit & { headers?: Record<string, string> };

/** Sends a request. The session's cookie counts only with the header that this adds, which other sites cannot send. */
export function send(url: string, { signal, headers, ...request }: HttpRequest = {}): Promise<Response> {
  return fetch(url, {
    ...request,
    headers: { ...headers, "X-Requested-With": "tributary" },
    signal: AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), ...(signal ? [signal] : [])]),
  }).catch(() => Promise.reject(new ApiError("The server does not answer.")));
}

export const describeStatus = (reply: Response) => `The server answers with HTTP status ${reply.status}.`;
