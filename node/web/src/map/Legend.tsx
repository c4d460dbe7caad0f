import { KindIcon } from "../calls/NodeLink";
import { KIND_TITLES, type NodeKind } from "../calls/calls";

export function Legend() {
  return (
    <div class="map-legend note">
      {Object.entries(KIND_TITLES).map(([kind, title]) => (
        <span>
          <KindIcon kind={kind as NodeKind} />
          {title}
        </span>
      ))}
      <span>
        <i /> call
      </span>
      <span>
        <i class="marked" /> path of an incident
      </span>
    </div>
  );
}
