// Arranges a directed graph in layers from left to right, after Sugiyama: it reverses the edges that close cycles, puts
// each node to the right of its callers, and moves it towards the height of its neighbours.

export const NODE_WIDTH = 184;
/** The gaps between the layers grow until the drawing has this width. */
const PREFERRED_WIDTH = 1300;
const MIN_COLUMNS = 4;
const MIN_LAYER_GAP = 48;
const NODE_GAP = 14;
const MARGIN = 20;
const SWEEPS = 4;

export interface Point {
  x: number;
  y: number;
}

export interface Edge {
  caller: string;
  callee: string;
}

export interface Layout {
  width: number;
  height: number;
  nodeHeight: number;
  /** The middle of each node's left side, in reading order: layer by layer, from top to bottom. */
  places: Map<string, Point>;
  /** Where an edge passes the layers between its ends, from left to right. */
  waypoints: Map<Edge, Point[]>;
}

/** A node, or the room that edges need to pass a layer. */
interface Slot extends Point {
  name?: string;
  height: number;
  left: Slot[];
  right: Slot[];
}

export function layOut(names: string[], edges: Edge[], nodeHeight: number): Layout {
  const rankOf = topologicalRanks(names, edges);
  const forward = edges
    .filter(({ caller, callee }) => caller !== callee)
    .map((edge) => {
      const [from, to] = [edge.caller, edge.callee].sort((a, b) => rankOf.get(a)! - rankOf.get(b)!);
      return { edge, from, to };
    })
    .sort((a, b) => rankOf.get(a.from)! - rankOf.get(b.from)!);
  const layerOf = new Map(names.map((name) => [name, 0]));
  for (const { from, to } of forward) layerOf.set(to, Math.max(layerOf.get(to)!, layerOf.get(from)! + 1));

  const layers: Slot[][] = Array.from({ length: Math.max(0, ...layerOf.values()) + 1 }, () => []);
  const columns = Math.max(MIN_COLUMNS, layers.length);
  const spare = (PREFERRED_WIDTH - columns * NODE_WIDTH) / (columns - 1);
  const xOf = (layer: number) => MARGIN + layer * (NODE_WIDTH + Math.round(Math.max(MIN_LAYER_GAP, spare)));
  const rowHeight = nodeHeight + NODE_GAP;

  const slots = new Map<string, Slot>();
  // All edges to one node share their slots in the layers before it.
  function slotOf(name: string, layer: number): Slot {
    const id = `${layer} ${name}`;
    if (!slots.has(id)) {
      const own = layer === layerOf.get(name) ? { name, height: nodeHeight } : { height: 0 };
      slots.set(id, { ...own, x: xOf(layer), y: 0, left: [], right: [] });
      layers[layer].push(slots.get(id)!);
    }
    return slots.get(id)!;
  }

  const waypoints = new Map<Edge, Point[]>();
  for (const { edge, from, to } of forward) {
    const chain = [slotOf(from, layerOf.get(from)!)];
    for (let layer = layerOf.get(from)! + 1; layer <= layerOf.get(to)!; layer++) {
      const [previous, slot] = [chain.at(-1)!, slotOf(to, layer)];
      previous.right.push(slot);
      slot.left.push(previous);
      chain.push(slot);
    }
    waypoints.set(edge, chain.slice(1, -1));
  }
  for (const layer of layers) pack(layer);
  for (let sweep = 0; sweep < SWEEPS; sweep++) {
    for (const layer of layers) align(layer, "left");
    for (const layer of [...layers].reverse()) align(layer, "right");
  }
  // The fullest layer has the least room to move, so the others follow it.
  const fullest = layers.findIndex(({ length }) => layers.every((other) => other.length <= length));
  for (const layer of layers) align(layer, "left");
  for (const layer of layers.slice(0, fullest).reverse()) align(layer, "right");

  const connected = layers.flat();
  const top = Math.min(...connected.map(({ y, height }) => y - height / 2));
  for (const slot of connected) slot.y += MARGIN - top;
  const places = new Map(connected.flatMap((slot) => (slot.name === undefined ? [] : [[slot.name, slot as Point]])));
  const bottom = Math.max(0, ...connected.map(({ y, height }) => y + height / 2));
  const withoutEdges = names.filter((name) => !places.has(name));
  withoutEdges.forEach((name, i) =>
    places.set(name, { x: xOf(i % columns), y: bottom + MARGIN + (Math.floor(i / columns) + 0.5) * rowHeight }),
  );
  const all = [...places.values()];
  return {
    width: Math.max(0, ...all.map(({ x }) => x + NODE_WIDTH)) + MARGIN,
    height: Math.max(bottom, ...all.map(({ y }) => y + nodeHeight / 2)) + MARGIN,
    nodeHeight,
    places,
    waypoints,
  };
}

/** Numbers the nodes so that callers come before their callees, except where an edge closes a cycle. */
function topologicalRanks(names: string[], edges: Edge[]): Map<string, number> {
  const callees = new Map(names.map((name) => [name, [] as string[]]));
  for (const { caller, callee } of edges) callees.get(caller)!.push(callee);
  const called = new Set(edges.map(({ callee }) => callee));
  const [visited, ranks] = [new Set<string>(), new Map<string, number>()];
  function visit(name: string) {
    if (visited.has(name)) return;
    visited.add(name);
    callees.get(name)!.forEach(visit);
    ranks.set(name, names.length - ranks.size);
  }
  [...names.filter((name) => !called.has(name)), ...names].forEach(visit);
  return ranks;
}

/** Moves each slot to the mean height of its neighbours on one side, as far as the others leave room. */
function align(layer: Slot[], side: "left" | "right") {
  for (const slot of layer) {
    if (slot[side].length) slot.y = slot[side].reduce((sum, { y }) => sum + y, 0) / slot[side].length;
  }
  pack(layer.sort((a, b) => a.y - b.y));
}

/** Removes overlaps and keeps the order. Slots that collide form a block, centred on their wanted heights. */
function pack(layer: Slot[]) {
  const blocks: { shift: number; length: number }[] = [];
  let end = 0;
  const offsets = layer.map(({ height }) => (end += height + NODE_GAP) - height / 2);
  layer.forEach(({ y }, i) => {
    let block = { shift: y - offsets[i], length: 1 };
    while (blocks.length && blocks.at(-1)!.shift > block.shift) {
      const above = blocks.pop()!;
      const length = above.length + block.length;
      block = { shift: (above.shift * above.length + block.shift * block.length) / length, length };
    }
    blocks.push(block);
  });
  const shifts = blocks.flatMap(({ shift, length }) => Array<number>(length).fill(shift));
  layer.forEach((slot, i) => (slot.y = offsets[i] + shifts[i]));
}
