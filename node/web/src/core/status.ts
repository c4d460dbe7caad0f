// What all views need from the server: its settings, its clock, and how complete the data is.
import { batch, signal } from "@preact/signals";
import { ApiError, api, keyRefusal } from "./api";
import type { Completeness, ServerSettings } from "./responses";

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
  if (keyRefusal.value) return;
  if (!document.hidden || !completeness.value) await refresh().catch(report);
  clearTimeout(timer);
  timer = setTimeout(keepRefreshing, REFRESH_MS - ((Date.now() - clockErrorMs) % REFRESH_MS) + 50);
}

async function refresh() {
  const [page, { data }] = await Promise.all([
    settings ? { data: settings } : api<ServerSettings>("status/page"),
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
  (error.status === 403 ? keyRefusal : statusError).value = error.message;
}
