import { describePlace } from "../core/coverage";
import { clock, duration } from "../core/format";
import { useLoad } from "../core/load";
import { now } from "../core/status";
import { DAY, MINUTE, floorTo } from "../core/time";
import { selectedLabels } from "../core/url";
import { Card, Problem } from "../ui/Card";
import { costMetric, countedSince, increases } from "./metrics";
import { Cost, MissingPrices, loadUnpriced } from "./prices";

/** The forecast continues the average of a whole week, so that weekends have their weight. */
const AVERAGED_MS = 7 * DAY;

/** The spend of the present month in UTC, and its forecast. It shows nothing if there are no tokens. */
export function MonthlySpend({ matchers }: { matchers: string[] }) {
  const { data, error, isStale } = useLoad(matchers, (signal) => loadMonth(matchers, signal));
  if (data?.forecast === 0 && !data.unpriced.length) return <Problem error={error} />;

  const place = describePlace(Object.values(selectedLabels.value));
  return (
    <Card title="This month" note={`the calendar month in UTC${place}, whichever range is selected`} isStale={isStale}>
      <Problem error={error} />
      {data && (
        <>
          <dl class="spend">
            <div>
              <dt>Spend up to {clock(data.end)}</dt>
              <dd>
                <Cost value={data.spend} isPartial={data.unpriced.length > 0} />
              </dd>
            </div>
            <div>
              <dt>Forecast for the end of the month</dt>
              <dd>
                <Cost value={data.forecast} isPartial={data.unpriced.length > 0} />
              </dd>
            </div>
          </dl>
          <p class="note">
            The forecast is the spend so far, plus the average of the last {duration(data.averagedMs)} for the remaining{" "}
            {duration(data.remainingMs)}.
            {data.averagedMs < AVERAGED_MS && " There is less than a week of data, so it is a rough estimate."}
          </p>
          <MissingPrices models={data.unpriced} />
        </>
      )}
    </Card>
  );
}

async function loadMonth(matchers: string[], signal: AbortSignal) {
  const end = floorTo(now.value, MINUTE);
  // In the first minute of a month, the previous one is still shown.
  const date = new Date(end - 1);
  const start = Date.UTC(date.getUTCFullYear(), date.getUTCMonth());
  const remainingMs = Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + 1) - end;
  const week = { start: end - AVERAGED_MS, end };
  const [ofMonth, ofWeek, since, unpriced] = await Promise.all([
    increases(costMetric(), matchers, [], { start, end }, signal),
    increases(costMetric(), matchers, [], week, signal),
    countedSince(matchers, week, signal),
    loadUnpriced(matchers, { start: Math.min(start, week.start), end }, signal),
  ]);
  const spend = ofMonth[0]?.value ?? 0;
  const averagedMs = end - since;
  const forecast = spend + ((ofWeek[0]?.value ?? 0) / averagedMs) * remainingMs;
  return { end, spend, forecast, averagedMs, remainingMs, unpriced };
}
