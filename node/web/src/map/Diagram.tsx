import { useMemo, useState } from "preact/hooks";
import { callId } from "../calls/calls";
import { count, millis, perSecond, percent } from "../core/format";
import type { CallSummary } from "../core/responses";
import { parameters } from "../core/url";
import { nodesOf } from "../incidents/incidents";
import { toneOf } from "../start/changes";
import { Legend } from "./Legend";
import { NodeBox, widthOf } from "./NodeBox";
import { Viewport } from "./Viewport";
import { curveOf } from "./curve";
import { nextNode } from "./keyboard";
import { layOut } from "./layout";
import type { MapNode } from "./nodes";
import { type Selection, pathOf } from "./selection";

/** More lines cannot be followed by eye. */
const MAX_LINES = 100;
/** With more nodes, each shows only its name, and has its figures in the tooltip. */
const MAX_DETAILED_NODES = 40;
const NODE_HEIGHTS = { detailed: 46, compact: 24 };

interface Props {
  /** Changes when the user selects another part of the map. */
  choice: string;
  selection: Selection;
  nodes: Map<string, MapNode>;
  seconds: number;
}

export function Diagram({ choice, selection, nodes, seconds }: Props) {
  const { names, calls, incidents } = selection;
  const [pointedName, setPointed] = useState<string>();
  const pointed = names.find((name) => name === pointedName);
  const detail = names.length > MAX_DETAILED_NODES ? "compact" : "detailed";
  const { path, drawn, layout, involved } = useMemo(() => {
    const path = pathOf(incidents);
    const isMarked = ({ caller, callee }: CallSummary) => path.has(callId(caller, callee));
    const isComplete = calls.length <= MAX_LINES || selection.kind === "focus";
    const drawn = new Set(isComplete ? calls : [...busiestCalls(calls), ...calls.filter(isMarked)]);
    // The API's order changes with the traffic, and the nodes must not move with it.
    const edges = [...drawn].sort(byNames);
    const widths = new Map(
      names.toSorted().map((name) => [name, widthOf(nodes.get(name)!, seconds, incidents, detail === "detailed")]),
    );
    const involved = incidents.map((incident) => new Set(nodesOf(incident)));
    return { path, drawn, involved, layout: layOut(widths, edges, NODE_HEIGHTS[detail]) };
  }, [selection]);

  const isPointed = ({ caller, callee }: CallSummary) => caller === pointed || callee === pointed;
  const neighbours = new Set([pointed, ...calls.filter(isPointed).flatMap(({ caller, callee }) => [caller, callee])]);
  const lines = calls
    .filter((call) => call.caller !== call.callee && (drawn.has(call) || isPointed(call)))
    .map((call) => ({ call, incidents: path.get(callId(call.caller, call.callee)) }))
    .sort((a, b) => (a.incidents?.length ?? 0) - (b.incidents?.length ?? 0));

  const order = [...layout.places.keys()];
  const tabStop = [pointed, parameters.value.focus].find((name) => order.includes(name!)) ?? order[0];
  function onKeyDown(event: KeyboardEvent) {
    const links = [...(event.currentTarget as Element).children] as HTMLElement[];
    const next = nextNode(layout.places, order[links.indexOf(event.target as HTMLElement)], event.key);
    if (next === undefined || event.altKey || event.metaKey) return;
    event.preventDefault();
    links[order.indexOf(next)].focus();
  }

  return (
    <>
      {drawn.size < calls.length && (
        <p class="note">
          The map draws {count(drawn.size)} of {count(calls.length)} connections: the busiest one to each node, and
          those of incidents. Point at a node to see all of its calls.
        </p>
      )}
      <Viewport subject={choice} width={layout.width} height={layout.height} legend={<Legend />}>
        <svg class="map-calls" width={layout.width} height={layout.height} aria-hidden="true">
          {lines.map(({ call, incidents }) => {
            const { line, arrow } = curveOf(call, layout);
            const emphasis = pointed === undefined ? "" : isPointed(call) ? "pointed" : "dimmed";
            return (
              <g class={`${incidents ? `marked ${toneOf(incidents)}` : ""} ${emphasis}`}>
                <title>{describeCall(call, seconds)}</title>
                <path class="line" d={line} />
                <path class="arrow" d={arrow} />
              </g>
            );
          })}
        </svg>
        <div class={detail} onKeyDown={onKeyDown}>
          {[...layout.places].map(([name, place]) => (
            <NodeBox
              key={name}
              node={nodes.get(name)!}
              place={place}
              height={layout.nodeHeight}
              isTabStop={name === tabStop}
              seconds={seconds}
              incidents={incidents.filter((_, i) => involved[i].has(name))}
              isDimmed={pointed !== undefined && !neighbours.has(name)}
              onPoint={setPointed}
            />
          ))}
        </div>
      </Viewport>
    </>
  );
}

/** The busiest call to each node, and the busiest call from each node that would otherwise have no line. */
function busiestCalls(calls: CallSummary[]): CallSummary[] {
  // Calls with similar counts rank alike, so that the map does not change at each refresh.
  const size = ({ requests }: CallSummary) => Math.round(Math.log2(requests + 1));
  const ascending = calls
    .filter(({ caller, callee }) => caller !== callee)
    .sort((a, b) => size(a) - size(b) || byNames(a, b));
  const incoming = [...new Map(ascending.map((call) => [call.callee, call])).values()];
  const connected = new Set(incoming.flatMap(({ caller, callee }) => [caller, callee]));
  const outgoing = new Map(ascending.map((call) => [call.caller, call]));
  return [...incoming, ...[...outgoing.values()].filter(({ caller }) => !connected.has(caller))];
}

const byNames = (a: CallSummary, b: CallSummary) =>
  a.caller.localeCompare(b.caller) || a.callee.localeCompare(b.callee);

const describeCall = ({ caller, callee, requests, failures, meanMs }: CallSummary, seconds: number) =>
  `${caller} → ${callee}\n${perSecond(requests / seconds)}, ${millis(meanMs ?? NaN)}, ${percent(failures / requests)} failed`;
