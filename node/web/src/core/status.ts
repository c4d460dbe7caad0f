// What all views need from the server: its settings, its clock, and how complete the data is.
import { batch, signal } from "@preact/signals";
import { type Answer, api } from "./api";
import type { ApiError } from "./http";
import { keyRefusal } from "./key";
import type { Completeness, ServerSettings } from "./responses";
import { checkSession, loginUrl, needsCredentials, user } from "./session";
import { tenantProblem } from "./tenant";

export const REFRESH_MS = 10_000;

/** Views are shown only after the settings have been loaded. */
export let settings: ServerSettings;
export const completeness = signal<Completeness>();
/** The server's time, rounded down so that all viewers send equal requests. It stands still in a hidden tab. */
export const now = signal(0);
export const statusError = signal<string>();

let clockErrorMs = 0;
let timer: number | undefined;

export async function keepRefreshing() {
  clearTimeout(timer);
  if (needsCredentials.value) return;
  if (!document.hidden || !completeness.value) await refresh().catch(report);
  clearTimeout(timer);
  timer = setTimeout(keepRefreshing, REFRESH_MS - ((Date.now() - clockErrorMs) % REFRESH_MS) + 50);
}

/** The notes of a response, without the one about an edge's view, which is at the top of each page. */
export function notesOf({ warnings = [], infos = [] }: Answer<unknown>): string[] {
  return [...warnings, ...infos.filter((info) => info !== settings.edgeView)];
}

async function refresh() {
  // The session comes first, so that the views send no requests that the server would refuse and log.
  if (user.value || loginUrl.value === undefined) await checkSession();
  if (needsCredentials.value || tenantProblem.value) return;
  const [page, { data }] = await Promise.all([
    settings ? { data: settings } : api<ServerSettings>("status/web_ui"),
    api<Completeness>("status/regions"),
  ]);
  settings = page.data;
  // A shared answer is some seconds old, so a smaller difference says nothing about the browser's clock.
  if (Math.abs(Date.now() - clockErrorMs - data.now_ms) > REFRESH_MS) clockErrorMs = Date.now() - data.now_ms;
  batch(() => {
    now.value = Math.floor((Date.now() - clockErrorMs) / REFRESH_MS) * REFRESH_MS;
    completeness.value = data;
    statusError.value = undefined;
  });
}

function report(error: ApiError) {
  (error.status === 403 && !user.value ? keyRefusal : statusError).value = error.message;
}
