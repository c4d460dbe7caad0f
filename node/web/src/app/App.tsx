import type { FunctionComponent } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { AlertsView } from "../alerts/AlertsView";
import { AuditView } from "../audit/AuditView";
import { CardinalityView } from "../cardinality/CardinalityView";
import { ClusterView } from "../cluster/ClusterView";
import { clock } from "../core/format";
import { changeKey, hasKey } from "../core/key";
import { isSignInUnavailable, loginUrl, needsCredentials } from "../core/session";
import { completeness, now, settings, statusError } from "../core/status";
import { tenantProblem, viewTenant } from "../core/tenant";
import { parameters, view } from "../core/url";
import { IncidentView } from "../incidents/IncidentView";
import { IncidentsView } from "../incidents/IncidentsView";
import { MapView } from "../map/MapView";
import { ModelsView } from "../models/ModelsView";
import { QueryView } from "../query/QueryView";
import { ServiceView } from "../service/ServiceView";
import { StartView } from "../start/StartView";
import { Header } from "./Header";
import { KeyForm } from "./KeyForm";
import { LateRegions } from "./LateRegions";
import { SignInPrompt } from "./SignInPrompt";

const VIEWS: Record<string, [title: string, FunctionComponent]> = {
  "": ["Services", StartView],
  service: ["Service", ServiceView],
  incidents: ["Incidents", IncidentsView],
  incident: ["Incident", IncidentView],
  map: ["Map", MapView],
  models: ["Models", ModelsView],
  alerts: ["Alerts", AlertsView],
  query: ["Query", QueryView],
  graph: ["Query", QueryView],
  cardinality: ["Cardinality", CardinalityView],
  cluster: ["Cluster", ClusterView],
  audit: ["Audit log", AuditView],
};

export function App() {
  const [viewTitle, View] = VIEWS[view.value] ?? VIEWS[""];
  const { name, id = "" } = parameters.value;
  const title = View === IncidentView ? `${viewTitle} ${id}` : (View === ServiceView && name) || viewTitle;
  const hasOwnHeading = View === ServiceView || View === IncidentView;
  const isReady = completeness.value !== undefined && !needsCredentials.value && !tenantProblem.value;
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
        {statusError.value && !needsCredentials.value && (
          <p class="message bad" role="alert">
            {statusError.value} {isReady && `The data shown is from ${clock(now.value, true)}.`}
          </p>
        )}
        {tenantProblem.value && (
          <p class="message bad" role="alert">
            {tenantProblem.value}
          </p>
        )}
        {needsCredentials.value && loginUrl.value && <SignInPrompt />}
        {(needsCredentials.value || isSignInUnavailable.value) && <KeyForm />}
        {isReady && settings.edgeView && (
          <p class="message late" role="status">
            {settings.edgeView}
          </p>
        )}
        {isReady && <LateRegions />}
        {isReady && <View key={`${viewTenant.value} ${title}`} />}
      </main>
      <footer>
        {isReady && <span>Updated {clock(now.value, true)}</span>}
        <a href="assets/licenses.txt">Licences</a>
        {hasKey && <button onClick={() => changeKey()}>Forget API key</button>}
      </footer>
    </>
  );
}
