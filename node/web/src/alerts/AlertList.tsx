import { clock, number, seriesName } from "../core/format";
import { queryHref, serviceHref } from "../core/url";
import { type Alert, isCritical, serviceOf } from "./alerts";
import "./alerts.css";

export function AlertList({ alerts, isDetailed = false }: { alerts: Alert[]; isDetailed?: boolean }) {
  return (
    <ul class="rows">
      {alerts.map((alert) => (
        <AlertRow key={alert.rule.query + seriesName(alert.labels)} alert={alert} isDetailed={isDetailed} />
      ))}
    </ul>
  );
}

function AlertRow({ alert, isDetailed }: { alert: Alert; isDetailed: boolean }) {
  const { alertname, severity = alert.state, ...labels } = alert.labels;
  const { summary, description, window, late_edges } = alert.annotations ?? {};
  const service = serviceOf(alert);
  const title = summary ?? `${alertname} ${seriesName(labels)}`;
  return (
    <li class="alert">
      <span class={`badge ${alert.state === "pending" ? "muted" : isCritical(alert) ? "bad" : "warn"}`}>
        {severity}
      </span>
      <div>
        <a href={service === undefined ? queryHref(alert.rule.query) : serviceHref(service)}>{title}</a>{" "}
        <span class="muted">{description}</span>{" "}
        {window && !description?.includes(window) && <span class="badge muted">{window} window</span>}
        {late_edges && <div class="warn">Data of these edges is missing: {late_edges}</div>}
        {isDetailed && (
          <div class="note">
            <code>{seriesName({ __name__: alert.rule.name, ...labels })}</code> · value {number(Number(alert.value))}
            {alert.rule.isSilent && " · sends no notifications"} · <a href={queryHref(alert.rule.query)}>Open query</a>
          </div>
        )}
      </div>
      <span class="note">since {clock(Date.parse(alert.activeAt))}</span>
    </li>
  );
}
