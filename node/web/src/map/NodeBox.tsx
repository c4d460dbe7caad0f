import { KindIcon } from "../calls/NodeLink";
import { KIND_TITLES } from "../calls/calls";
import { millis, perSecond, percent } from "../core/format";
import type { Change, Incident } from "../core/responses";
import { hrefWith, parameters } from "../core/url";
import { nodesOf } from "../incidents/incidents";
import { describeChange, isOngoing, toneOf } from "../start/changes";
import { NODE_WIDTH, type Point } from "./layout";
import type { MapNode } from "./nodes";
import { NO_SELECTION } from "./selection";

/** A smaller share of failures is only in the tooltip. */
const MIN_SHOWN_FAILURES = 0.01;

interface Props {
  node: MapNode;
  place: Point;
  height: number;
  /** The seconds in which the node's requests were counted. */
  seconds: number;
  incidents: Incident[];
  isDimmed: boolean;
  /** Tab reaches only one node. The arrow keys lead to the others. */
  isTabStop: boolean;
  /** Called when the pointer or the keyboard reaches the node, and without a name when it leaves. */
  onPoint: (name?: string) => void;
}

export function NodeBox({ node, place, height, seconds, incidents, isDimmed, isTabStop, onPoint }: Props) {
  const { name, kind, requests, failures, totalMs, changes } = node;
  const own = incidents.filter((incident) => nodesOf(incident).includes(name));
  const isRoot = own.some(({ root }) => root === name);
  const change = changes.find((change) => toneOf([change]) === "bad") ?? changes.find(isOngoing);
  const figures = requests
    ? [perSecond(requests / seconds), millis(totalMs / requests), `${percent(failures / requests)} failed`]
    : ["serves no requests"];
  const details = [`${name} (${KIND_TITLES[kind]})`, figures.join(", "), ...changes.map((one) => describeChange(one))];
  return (
    <a
      class={["map-node", kind, own.length && `marked ${toneOf(own)}`, isRoot && "root", isDimmed && "dimmed"]
        .filter(Boolean)
        .join(" ")}
      style={{
        left: `${place.x}px`,
        top: `${place.y - height / 2}px`,
        width: `${NODE_WIDTH}px`,
        height: `${height}px`,
      }}
      href={hrefWith({ ...NO_SELECTION, focus: name })}
      title={details.join("\n")}
      aria-current={name === parameters.value.focus}
      tabIndex={isTabStop ? 0 : -1}
      onMouseEnter={() => onPoint(name)}
      onMouseLeave={() => onPoint()}
      onFocus={() => onPoint(name)}
      onBlur={() => onPoint()}
    >
      <KindIcon kind={kind} />
      <strong class="clip">{name || "(no name)"}</strong>
      <span class="unseen"> ({KIND_TITLES[kind]}) </span>
      <small class={`clip ${change ? toneOf([change]) : "muted"}`}>
        {change ? summarize(change) : figures.slice(0, failures >= MIN_SHOWN_FAILURES * requests ? 3 : 2).join(" · ")}
      </small>{" "}
      {own.length > 0 && <span class="map-tag">{isRoot ? "root" : "affected"}</span>}
    </a>
  );
}

function summarize({ kind, now, usual, meanMs = NaN, usualMeanMs = NaN }: Change): string {
  return {
    slow: `${millis(usualMeanMs)} → ${millis(meanMs)}`,
    failures: `${percent(now)} fail`,
    traffic: `${perSecond(usual)} → ${perSecond(now)}`,
    stopped: "stopped",
  }[kind];
}
