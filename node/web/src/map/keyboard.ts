import type { Point } from "./layout";

const DIRECTIONS: Record<string, Point | undefined> = {
  ArrowLeft: { x: -1, y: 0 },
  ArrowRight: { x: 1, y: 0 },
  ArrowUp: { x: 0, y: -1 },
  ArrowDown: { x: 0, y: 1 },
};

/** The node to which an arrow key leads: the next one in the same layer, or the closest one in the next layer. */
export function nextNode(places: Map<string, Point>, name: string, key: string): string | undefined {
  const [from, direction] = [places.get(name)!, DIRECTIONS[key]];
  if (!direction) return undefined;
  const ahead = [...places]
    .map(([name, { x, y }]) => ({ name, x: x - from.x, y: y - from.y }))
    .filter(({ x, y }) => Math.sign(x) === direction.x && (x !== 0 || Math.sign(y) === direction.y));
  return ahead.sort((a, b) => Math.abs(a.x) - Math.abs(b.x) || Math.abs(a.y) - Math.abs(b.y))[0]?.name;
}
