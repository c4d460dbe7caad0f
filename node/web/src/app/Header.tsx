import { mayBeOperator, user } from "../core/session";
import { settings } from "../core/status";
import { viewTenant } from "../core/tenant";
import { period, toIso } from "../core/time";
import { href, hrefWith, incidentsHref, view } from "../core/url";
import { CopyButton } from "../ui/Copy";
import { Account } from "./Account";
import { RangePicker } from "./RangePicker";
import { Selectors } from "./Selectors";

const TABS = {
  Services: ["", "service"],
  Incidents: ["incidents", "incident"],
  Map: ["map"],
  Models: ["models"],
  Alerts: ["alerts"],
  Query: ["query", "graph"],
  Cardinality: ["cardinality"],
};

export function Header({ isReady }: { isReady: boolean }) {
  const tabs: Record<string, string[]> = { ...TABS };
  if (!(isReady && settings.edgeView)) {
    tabs.Cluster = ["cluster"];
    if (isReady && mayBeOperator.value) tabs["Audit log"] = ["audit"];
  }
  return (
    <header>
      <a class="brand" href={href("")} aria-label="Tributary">
        <svg viewBox="0 0 24 24" aria-hidden="true">
          <path d="M2 4c9 0 6 8 14 8M2 20c9 0 6-8 14-8M2 12h20" />
        </svg>
        <span>Tributary</span>
      </a>
      <nav aria-label="Views">
        {Object.entries(tabs).map(([title, views]) => (
          <a
            href={views[0] === "incidents" ? incidentsHref() : href(views[0])}
            aria-current={views.includes(view.value) ? "page" : undefined}
          >
            {title}
          </a>
        ))}
      </nav>
      {user.value && <Account {...user.value} />}
      {isReady && <Selectors key={viewTenant.value} />}
      {isReady && (
        <div class="tools">
          <RangePicker />
          <CopyButton caption="Copy link" text={lastingLink()} />
        </div>
      )}
    </header>
  );
}

/** The present URL with fixed times, so that it shows the same tomorrow. */
function lastingLink(): string {
  const { start, end } = period.value;
  return new URL(hrefWith({ from: toIso(start * 1000), to: toIso(end * 1000) }), location.href).href;
}
