import type { Incident } from "../core/responses";
import { href } from "../core/url";

export const nodesOf = ({ root, services, calls }: Incident) => [root, ...services, ...calls.flat()];

/** A link to the map of the incident's path. */
export const pathHref = ({ root }: Incident) => href("map", { root });
