import { IS_REQUEST, rateRange, selectedMatchers, selector } from "../core/promql";
import { settings } from "../core/status";
import { queryHref } from "../core/url";
import { Card } from "../ui/Card";
import { forgetAll, history } from "./history";

export function Suggestions() {
  const clear = (
    <button class="quiet" onClick={forgetAll}>
      Clear history
    </button>
  );
  return (
    <div class="suggestions">
      <Card title="Examples">
        <ul>
          {Object.entries(examples()).map(([title, query]) => (
            <li>
              <a href={queryHref(query)}>{title}</a>
              <code class="clip muted">{query}</code>
            </li>
          ))}
        </ul>
      </Card>
      <Card title="History" note="kept in this browser" tools={history.value.length > 0 && clear}>
        {!history.value.length && <p class="muted">The queries that you run appear here.</p>}
        <ul>
          {history.value.map((query) => (
            <li>
              <a class="clip mono" href={queryHref(query)} title={query}>
                {query}
              </a>
            </li>
          ))}
        </ul>
      </Card>
    </div>
  );
}

function examples() {
  const { calls, latency, service, status } = settings.names;
  const sum = (labels: string, metric: string, ...matchers: string[]) =>
    `sum by (${labels}) (rate(${selector(metric, [IS_REQUEST, ...matchers, ...selectedMatchers()])}[${rateRange()}]))`;
  return {
    "Requests per second": sum(service, calls),
    "Share of failures": `${sum(service, calls, `${status}="STATUS_CODE_ERROR"`)}\n  / ${sum(service, calls)}`,
    "95th percentile": `histogram_quantile(0.95, ${sum(`${service}, le`, `${latency}_bucket`)})`,
    "Targets that answer": "up",
  };
}
