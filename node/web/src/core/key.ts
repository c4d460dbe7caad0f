import { signal } from "@preact/signals";
import { update } from "./url";

/** The API key is sent in a header and never in a cookie, so pages of other sites cannot use it. */
export const keyHeaders: Record<string, string> = JSON.parse(sessionStorage.headers ?? "{}");
export const hasKey = "X-API-Key" in keyHeaders;
/** The server's reason for requiring an API key, or another one. */
export const keyRefusal = signal<string>();

export function storeKey(key = "", tenant = "") {
  sessionStorage.headers = JSON.stringify({
    ...(key && { "X-API-Key": key }),
    ...(tenant && { "X-Scope-OrgID": tenant }),
  });
}

export function changeKey(key = "", tenant = "") {
  storeKey(key, tenant);
  update({ tenant: tenant || undefined }, { replace: true });
  location.reload();
}
