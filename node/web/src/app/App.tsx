import type { FunctionComponent } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { AlertsView } from "../alerts/AlertsView";
import { CardinalityView } from "../cardinality/CardinalityView";
import { ClusterView } from "../cluster/ClusterView";
import { changeKey, hasKey, keyRefusal } from "../core/api";
import { clock } from "../core/format";
import { completeness, now, statusError } from "../core/status";
import { parameters, view } from "../core/url";
import { IncidentView } from "../incidents/IncidentView";
import { IncidentsView } from "../incidents/IncidentsView";
import { MapView } from "../map/MapView";
import { QueryView } from "../query/QueryView";
import { ServiceView } from "../service/ServiceView";
import { StartView } from "../start/StartView";
import { Header } from "./Header";
import { KeyForm } from "./KeyForm";
import { LateRegions } from "./LateRegions";

const VIEWS: Record<string, [title: string, FunctionComponent]> = {
  "": ["Services", StartView],
  service: ["Service", ServiceView],
  incidents: ["Incidents", IncidentsView],
  incident: ["Incident", IncidentView],
  map: ["Map", MapView],
  alerts: ["Alerts", AlertsView],
  query: ["Query", QueryView],
  graph: ["Query", QueryView],
  cardinality: ["Cardinality", CardinalityView],
  cluster: ["Cluster", ClusterView],
};

export function App() {
  const [viewTitle, View] = VIEWS[view.value] ?? VIEWS[""];
  const { name, id = "" } = parameters.value;
  const title = View === IncidentView ? `${viewTitle} ${id}` : (View === ServiceView && name) || viewTitle;
  const hasOwnHeading = View === ServiceView || View === IncidentView;
  const isReady = completeness.value !== undefined && !keyRefusal.value;
  const main = useRef<HTMLElement>(null);
  const previousTitle = useRef(title);

  useEffect(() => {
    document.title = `${title} · Tributary`;
    if (previousTitle.current === title) return;
    previousTitle.current = title;
    main.current!.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [title]);

  return (
    <>
      <Header isReady={isReady} />
      <main ref={main} tabIndex={-1}>
        {!(isReady && hasOwnHeading) && <h1 class="unseen">{title}</h1>}
        {statusError.value && (
          <p class="message bad" role="alert">
            {statusError.value} {isReady && `The data shown is from ${clock(now.value, true)}.`}
          </p>
        )}
        {keyRefusal.value && <KeyForm />}
        {isReady && <LateRegions />}
        {isReady && <View key={title} />}
      </main>
      <footer>
        {isReady && <span>Updated {clock(now.value, true)}</span>}
        <a href="assets/licenses.txt">Licences</a>
        {hasKey && <button onClick={() => changeKey()}>Forget API key</button>}
      </footer>
    </>
  );
}
