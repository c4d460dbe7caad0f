import { KindIcon } from "../calls/NodeLink";
import { KIND_TITLES } from "../calls/calls";
import type { PeerKind } from "../core/responses";

export function Legend() {
  return (
    <div class="map-legend note">
      {Object.entries(KIND_TITLES).map(([kind, title]) => (
        <span>
          <KindIcon kind={kind as PeerKind} />
          {title}
        </span>
      ))}
      <span>
        <i /> call
      </span>
      <span>
        <i class="marked" /> path of an incident, red for failures
      </span>
      <span>Figures cover the whole range, or before → during a change.</span>
    </div>
  );
}
