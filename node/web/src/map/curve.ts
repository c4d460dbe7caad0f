import { type Edge, type Layout, type Place, type Point } from "./layout";

const MIN_BEND = 26;
const ARROW = { length: 8, halfWidth: 4.5 };

/** The SVG paths of an edge and of its arrowhead. */
export function curveOf(edge: Edge, { places, waypoints, nodeHeight }: Layout): { line: string; arrow: string } {
  const [from, to] = [places.get(edge.caller)!, places.get(edge.callee)!];
  const direction = to.x > from.x ? 1 : -1;
  // An edge from right to left is attached lower, so that it does not hide its opposite.
  const shift = direction > 0 ? 0 : nodeHeight / 4;
  const side = ({ x, y, width }: Place, sign: number) => ({ x: x + (sign > 0 ? width : 0), y: y + shift });
  // Within one layer, an edge leaves and arrives on the right side.
  const leaving = to.x === from.x ? 1 : direction;
  const tip = side(to, -direction);
  const base = { x: tip.x - direction * ARROW.length, y: tip.y };

  let at = side(from, leaving);
  let line = `M${at.x} ${at.y}`;
  function bendTo({ x, y }: Point) {
    const bend = Math.max(MIN_BEND, Math.abs(x - at.x) / 2);
    line += `C${at.x + leaving * bend} ${at.y} ${x - direction * bend} ${y} ${x} ${y}`;
  }
  const passed = [...(waypoints.get(edge) ?? [])].sort((a, b) => direction * (a.x - b.x));
  for (const point of passed) {
    bendTo({ x: side(point, -direction).x, y: point.y });
    at = { x: side(point, direction).x, y: point.y };
    line += `H${at.x}`;
  }
  bendTo(base);
  return { line, arrow: `M${tip.x} ${tip.y}L${base.x} ${base.y - ARROW.halfWidth}v${2 * ARROW.halfWidth}z` };
}
