import { api } from "../core/api";
import { bytes, count, percent, plural } from "../core/format";
import { hasKey } from "../core/key";
import { useLoad } from "../core/load";
import type { CardinalityReport, CardinalityRow } from "../core/responses";
import { serviceHref } from "../core/url";
import { Card, Problem } from "../ui/Card";
import { type Column, Table } from "../ui/Table";
import { Templates } from "./Templates";

const MAX_ROWS = 15;
/** The built-in alert fires from this share of a limit on. */
const NEAR_LIMIT = 0.8;

export function CardinalityView() {
  const { data, error } = useLoad("cardinality", (signal) =>
    api<CardinalityReport>("status/cardinality", { limit: MAX_ROWS }, { signal, maxAge: 60 }),
  );
  if (!data?.data.total) return error ? <Problem error={error} /> : <p class="muted">Counting the label sets…</p>;
  const { total, services, metrics, labels, is_exact } = data.data;
  const labelSets: Column<CardinalityRow>[] = [
    ["Label sets", (row) => count(row.label_sets), "number"],
    ["Since yesterday", (row) => growth(row.label_sets, row.label_sets_yesterday), "number"],
  ];
  const cost: Column<CardinalityRow>[] = [
    ["Series", (row) => count(row.series), "number"],
    ["Disk", (row) => (total.bytes ? roughPercent(row.bytes / total.bytes) : "–"), "number"],
    ["Limits", (row) => <Limits {...row} />],
  ];
  const largest: Column<CardinalityRow> = [
    "Label with the most values",
    (row) => row.label && `${row.label}: ${count(row.values)}`,
  ];
  const setting: Column<CardinalityRow> = ["Reduce with", (row) => row.setting, "muted"];
  const service = ({ name, label }: CardinalityRow) =>
    label ? <a href={serviceHref(name)}>{name || "(no name)"}</a> : name || "(no name)";
  return (
    <>
      <Problem error={error} />
      {!is_exact && <p class="message">Some shards were not counted, or twice, so these numbers are not exact.</p>}
      <Summary {...total} />
      <Card title="Services" note="the largest by label sets">
        <Table
          label="Label sets by service"
          rows={services}
          columns={[["Service", service], ...labelSets, ...cost, largest, setting]}
        />
      </Card>
      <Card title="Metrics" note="the row of a span metric's counter includes its histogram">
        <Table
          label="Label sets by metric"
          rows={metrics}
          columns={[["Metric", (row) => row.name], ...labelSets, ...cost, largest, setting]}
        />
      </Card>
      <Card title="Labels" note="the largest by values, with the label sets that have them">
        <Table
          label="Values by label"
          rows={labels}
          columns={[
            ["Label", (row) => row.name],
            ["Values", (row) => count(row.values), "number"],
            ["Since yesterday", (row) => growth(row.values, row.values_yesterday), "number"],
            labelSets[0],
            ...cost,
            setting,
          ]}
        />
      </Card>
      <Templates />
    </>
  );
}

function Summary(total: CardinalityRow) {
  return (
    <Card title="Cardinality" note="since midnight UTC and in all regions, whatever range or region is selected">
      <p>
        The tenant {total.name} has had <strong>{plural(total.label_sets, "label set")}</strong> today, and{" "}
        {count(total.label_sets_yesterday)} in all of yesterday. Those of today are {count(total.series)} series, and
        take {bytes(total.bytes)} on disk so far.
      </p>
      <div class="tools">
        {total.limits.length > 0 && "Use of its limits:"}
        <div>
          <Limits {...total} />
        </div>
      </div>
      <p class="muted">
        A label set is one combination of label values. Shares of the disk are estimates. The settings are fields of the
        tenant's file. {hasKey && total.name === "system" && "Use a tenant's API key to see its services."}
      </p>
    </Card>
  );
}

function Limits({ limits, has_overflow }: CardinalityRow) {
  return (
    <>
      {limits.map(({ name, used, limit }) => (
        <div class={used >= NEAR_LIMIT * limit ? "nowrap bad" : "nowrap"} title={`${count(used)} of ${count(limit)}`}>
          {roughPercent(used / limit)} of {name}
        </div>
      ))}
      {has_overflow && <span class="badge bad">spans have lost labels</span>}
    </>
  );
}

const roughPercent = (share: number) => (share > 0 && share < 0.001 ? `< ${percent(0.001)}` : percent(share));

const growth = (today: number, yesterday: number) =>
  yesterday ? `${today < yesterday ? "−" : "+"}${count(Math.abs(today - yesterday))}` : "new";
