import { signal } from "@preact/signals";

const MAX_ENTRIES = 30;

/** The queries that were run in this browser, the newest first. */
export const history = signal<string[]>(JSON.parse(localStorage.queries ?? "[]"));

export function remember(queries: string[]) {
  history.value = [...new Set([...queries, ...history.value])].slice(0, MAX_ENTRIES);
  localStorage.queries = JSON.stringify(history.value);
}

export function forgetAll() {
  history.value = [];
  localStorage.removeItem("queries");
}
