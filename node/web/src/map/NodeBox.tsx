import { KindIcon } from "../calls/NodeLink";
import { KIND_TITLES } from "../calls/calls";
import { describePlace } from "../core/coverage";
import { millis, perSecond, percent } from "../core/format";
import type { Incident } from "../core/responses";
import { hrefWith, parameters } from "../core/url";
import { isRootOf } from "../incidents/incidents";
import { areOver, describeChange, ongoingFirst, summarizeChange, toneOf } from "../start/changes";
import type { Place } from "./layout";
import type { MapNode } from "./nodes";
import { NO_SELECTION } from "./selection";

/** A smaller share of failures is only in the tooltip. */
const MIN_SHOWN_FAILURES = 0.01;
/** The icon, the padding and the thickest border of map.css. */
const FRAME_WIDTH = 58;
const MIN_WIDTH = 140;
/** Widths are rounded up, so that the map does not move whenever a figure changes. */
const WIDTH_STEP = 20;

const ruler = document.createElement("canvas").getContext("2d")!;

interface Props {
  node: MapNode;
  place: Place;
  height: number;
  /** The seconds in which the node's requests were counted. */
  seconds: number;
  /** Those that the node is part of. */
  incidents: Incident[];
  isDimmed: boolean;
  /** Tab reaches only one node. The arrow keys lead to the others. */
  isTabStop: boolean;
  /** Called when the pointer or the keyboard reaches the node, and without a name when it leaves. */
  onPoint: (name?: string) => void;
}

export function NodeBox({ node, place, height, seconds, incidents, isDimmed, isTabStop, onPoint }: Props) {
  const { name, kind, changes } = node;
  const isRoot = incidents.some((incident) => isRootOf(incident, name));
  const caption = captionOf(node, seconds, incidents);
  const details = [
    `${name} (${KIND_TITLES[kind]})`,
    figuresOf(node, seconds).join(", "),
    ...changes.map(describeChange),
  ];
  return (
    <a
      class={[
        "map-node",
        kind,
        incidents.length && `marked ${toneOf(incidents)}`,
        isRoot && "root",
        isDimmed && "dimmed",
      ]
        .filter(Boolean)
        .join(" ")}
      style={{
        left: `${place.x}px`,
        top: `${place.y - height / 2}px`,
        width: `${place.width}px`,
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
      <strong>{name || "(no name)"}</strong>
      <span class="unseen"> ({KIND_TITLES[kind]}) </span>
      <small class={caption.tone}>{caption.text}</small>{" "}
      {incidents.length > 0 && (
        <span class="map-tag">
          {areOver(incidents) && "was "}
          {isRoot ? "root" : "affected"}
        </span>
      )}
    </a>
  );
}

/** The width of a box in which the node's name fits, and its caption if that is shown. */
export function widthOf(node: MapNode, seconds: number, incidents: Incident[], hasCaption: boolean): number {
  function measure(text: string, font: string) {
    ruler.font = `${font} system-ui, "Segoe UI", Roboto, sans-serif`;
    // The page has tabular digits, which are all as wide as a zero.
    return ruler.measureText(text.replace(/\d/g, "0")).width;
  }
  const ofCaption = hasCaption ? measure(captionOf(node, seconds, incidents).text, "11.5px") : 0;
  const width = FRAME_WIDTH + Math.max(measure(node.name, "600 13px"), ofCaption);
  return Math.max(MIN_WIDTH, Math.ceil(width / WIDTH_STEP) * WIDTH_STEP);
}

/** The node's worst change in these incidents, or else its figures in the whole range. */
function captionOf(node: MapNode, seconds: number, incidents: Incident[]): { text: string; tone: string } {
  const changes = node.changes
    .filter((change) => incidents.some(({ id }) => id === change.incident))
    .sort(ongoingFirst);
  const change = changes.find((change) => toneOf([change]) === "bad") ?? changes.at(0);
  if (change) return { text: summarizeChange(change) + describePlace([change.region]), tone: toneOf([change]) };
  const shown = node.failures >= MIN_SHOWN_FAILURES * node.requests ? 3 : 2;
  return { text: figuresOf(node, seconds).slice(0, shown).join(" · "), tone: "muted" };
}

function figuresOf({ requests, failures, totalMs }: MapNode, seconds: number): string[] {
  if (!requests) return ["serves no requests"];
  return [perSecond(requests / seconds), millis(totalMs / requests), `${percent(failures / requests)} failed`];
}
