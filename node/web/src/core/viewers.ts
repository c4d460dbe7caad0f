// Links to the configured viewers of traces and logs.
import { settings } from "./status";
import { period } from "./time";

/** Replaces the placeholders of a URL. The times are in milliseconds. Returns `undefined` if the URL is empty. */
export function fillUrl(template: string, start: number, end: number, names: Record<string, string>) {
  const places: Record<string, string | number> = {
    ...names,
    start: Math.floor(start / 1000),
    end: Math.ceil(end / 1000),
    start_ms: start,
    end_ms: end,
  };
  return template.replace(/\{(\w+)\}/g, (_, name) => encodeURIComponent(places[name] ?? "")) || undefined;
}

/** The URL of a service's logs in the selected range. */
export function logsHref(service: string): string | undefined {
  const { start, end } = period.value;
  return fillUrl(settings.logsUrl, start * 1000, end * 1000, { service });
}
