import { href } from "../core/url";
import type { Change } from "../start/changes";

/** Changes of services that the calls between them explain. */
export interface Incident {
  /** The service in which, or at whose calls, the incident arises. */
  service: string;
  /** The service or other callee that is at fault. */
  root: string;
  kind: Change["kind"];
  since: number;
  until: number | null;
  /** All affected services, including `service`. */
  services: string[];
  calls: [caller: string, callee: string][];
  text: string;
}

export const nodesOf = ({ root, services, calls }: Incident) => [root, ...services, ...calls.flat()];

/** A link to the map of the incident's path. */
export const pathHref = ({ root }: Incident) => href("map", { root });
