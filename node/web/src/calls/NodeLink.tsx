import type { PeerKind } from "../core/responses";
import { KIND_TITLES, nodeHref } from "./calls";
import "./calls.css";

const ICONS: Record<PeerKind, string> = {
  service: "M8 1.5l5.6 3.25v6.5L8 14.5l-5.6-3.25v-6.5z",
  database: "M2.5 4a5.5 2.2 0 0 0 11 0a5.5 2.2 0 0 0-11 0v8a5.5 2.2 0 0 0 11 0V4M2.5 8a5.5 2.2 0 0 0 11 0",
  queue: "M1 4h14M1 12h14M4 6.5v3M8 6.5v3M12 6.5v3",
  model: "M8 1.5q1 5.5 6.5 6.5Q9 9 8 14.5Q7 9 1.5 8Q7 7 8 1.5z",
  host: "M1.5 8a6.5 6.5 0 0 0 13 0a6.5 6.5 0 0 0-13 0h13M8 1.5q-5.5 6.5 0 13q5.5-6.5 0-13",
};

export const KindIcon = ({ kind }: { kind: PeerKind }) => (
  <svg class={`kind-icon ${kind}`} viewBox="0 0 16 16" aria-hidden="true">
    <path d={ICONS[kind]} />
  </svg>
);

/** The name of a service or of another callee, with the icon of its kind. */
export function NodeLink({ name, kind }: { name: string; kind: PeerKind }) {
  return (
    <a class="node-link" href={nodeHref(name, kind)} title={KIND_TITLES[kind]}>
      <KindIcon kind={kind} />
      {name || "(no name)"}
      {kind !== "service" && <span class="unseen"> ({KIND_TITLES[kind]})</span>}
    </a>
  );
}
