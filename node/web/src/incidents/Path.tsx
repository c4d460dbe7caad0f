import { NodeLink } from "../calls/NodeLink";
import { focusHref } from "../calls/calls";
import { count } from "../core/format";
import type { Incident } from "../core/responses";
import { Card } from "../ui/Card";
import { isRootOf, pathHref } from "./incidents";

const MAX_CALLS = 8;

/** The calls along which an incident spreads, those closest to its root first. */
export function Path({ incident }: { incident: Incident }) {
  const { root, rootKind, services, calls } = incident;
  if (!calls.length) return null;

  // A set's iterator also visits what is added meanwhile, so this searches breadth first.
  const reached = new Set([root]);
  for (const name of reached) for (const [caller, callee] of calls) if (callee === name) reached.add(caller);
  const order = [...new Set([...reached, ...calls.flat()])];
  const sorted = calls.toSorted(([, a], [, b]) => order.indexOf(a) - order.indexOf(b));

  function link(name: string) {
    if (isRootOf(incident, name)) return <NodeLink name={name} kind={rootKind} />;
    return services.includes(name) ? <NodeLink name={name} kind="service" /> : <a href={focusHref(name)}>{name}</a>;
  }
  return (
    <Card title="Path" note="the calls along which it spreads, from the root">
      <ul class="rows incident-path">
        {sorted.slice(0, MAX_CALLS).map(([caller, callee]) => (
          <li>
            {link(callee)} <span class="muted">is called by</span> {link(caller)}
          </li>
        ))}
      </ul>
      {calls.length > MAX_CALLS && <a href={pathHref(incident)}>All {count(calls.length)} calls on the map</a>}
    </Card>
  );
}
