// Arranges a directed graph in layers from left to right, after Sugiyama: it reverses the edges that close cycles, puts
// each node to the right of its callers, and moves it towards the height of its neighbours.

/** The gaps between the layers grow until the drawing has this width. */
const PREFERRED_WIDTH = 1300;
const MIN_COLUMNS = 4;
const [MIN_LAYER_GAP, MAX_LAYER_GAP] = [48, 180];
const NODE_GAP = 14;
const MARGIN = 20;
const SWEEPS = 4;

export interface Point {
  x: number;
  y: number;
}

/** The middle of the left side of a box, and its width. All boxes of a layer are as wide as the widest needs. */
export interface Place extends Point {
  width: number;
}

export interface Edge {
  caller: string;
  callee: string;
}

export interface Layout {
  width: number;
  height: number;
  nodeHeight: number;
  /** The nodes in reading order: layer by layer, from top to bottom. */
  places: Map<string, Place>;
  /** Where an edge passes the layers between its ends, from left to right. */
  waypoints: Map<Edge, Place[]>;
}

/** A node, or the room that edges need to pass a layer. */
interface Slot extends Place {
  name?: string;
  height: number;
  left: Slot[];
  right: Slot[];
}

/** `widths` has all nodes, with the width that each needs. */
export function layOut(widths: Map<string, number>, edges: Edge[], nodeHeight: number): Layout {
  const names = [...widths.keys()];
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
  const hasEdges = new Set(forward.flatMap(({ from, to }) => [from, to]));
  // Nodes without edges fill the columns below the others.
  const withoutEdges = names.filter((name) => !hasEdges.has(name));
  withoutEdges.forEach((name, i) => layerOf.set(name, i % columns));
  const layerWidths = Array<number>(columns).fill(0);
  for (const [name, layer] of layerOf) layerWidths[layer] = Math.max(layerWidths[layer], widths.get(name)!);
  const widthBefore = (layer: number) => layerWidths.slice(0, layer).reduce((sum, width) => sum + width, 0);
  const spare = Math.round((PREFERRED_WIDTH - widthBefore(columns)) / (columns - 1));
  const gap = Math.max(MIN_LAYER_GAP, Math.min(MAX_LAYER_GAP, spare));
  const columnOf = (layer: number) => ({ x: MARGIN + widthBefore(layer) + layer * gap, width: layerWidths[layer] });
  const rowHeight = nodeHeight + NODE_GAP;

  const slots = new Map<string, Slot>();
  // All edges to one node share their slots in the layers before it.
  function slotOf(name: string, layer: number): Slot {
    const id = `${layer} ${name}`;
    if (!slots.has(id)) {
      const own = layer === layerOf.get(name) ? { name, height: nodeHeight } : { height: 0 };
      slots.set(id, { ...own, ...columnOf(layer), y: 0, left: [], right: [] });
      layers[layer].push(slots.get(id)!);
    }
    return slots.get(id)!;
  }

  const waypoints = new Map<Edge, Place[]>();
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
  const places = new Map(connected.flatMap((slot) => (slot.name === undefined ? [] : [[slot.name, slot as Place]])));
  const bottom = Math.max(0, ...connected.map(({ y, height }) => y + height / 2));
  withoutEdges.forEach((name, i) =>
    places.set(name, { ...columnOf(i % columns), y: bottom + MARGIN + (Math.floor(i / columns) + 0.5) * rowHeight }),
  );
  const all = [...places.values()];
  return {
    width: Math.max(0, ...all.map(({ x, width }) => x + width)) + MARGIN,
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
