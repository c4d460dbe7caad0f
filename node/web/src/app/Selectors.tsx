import { type Labels, instant } from "../core/api";
import { useLoad } from "../core/load";
import { IS_REQUEST } from "../core/promql";
import { completeness, settings } from "../core/status";
import { MINUTE, floorTo, period } from "../core/time";
import { ENVIRONMENT_LABELS, NAMESPACE_LABELS, selectedLabels, update } from "../core/url";
import { increase } from "../service/measures";

/** Chooses the environment, the namespace and the region of all views. */
export function Selectors() {
  const labelSets = useLoad("selectors", loadLabelSets).data ?? [];
  const regions = completeness.value!.regions.map(({ region }) => ({ region }));
  return (
    <div class="tools selectors">
      <Selector title="Environment" labels={ENVIRONMENT_LABELS} labelSets={labelSets} />
      <Selector title="Namespace" labels={NAMESPACE_LABELS} labelSets={labelSets} />
      <Selector title="Region" labels={["region"]} labelSets={regions} />
    </div>
  );
}

/** The query reads only aggregates, and stays the same for a minute, so that all viewers share its response. */
async function loadLabelSets(signal: AbortSignal): Promise<Labels[]> {
  const start = floorTo(period.value.start * 1000, MINUTE);
  const end = floorTo(period.value.end * 1000, MINUTE) + MINUTE;
  const query = increase(settings.names.calls, [IS_REQUEST], [...ENVIRONMENT_LABELS, ...NAMESPACE_LABELS], end - start);
  return (await instant(`${query} > 0`, end, { signal, maxAge: 60 })).map(({ labels }) => labels);
}

interface Props {
  title: string;
  /** The labels that may have the value. At most one of them is chosen. */
  labels: string[];
  labelSets: Labels[];
}

/** Shows nothing unless there is a choice. */
function Selector({ title, labels, labelSets }: Props) {
  const chosen = labels.find((label) => label in selectedLabels.value);
  const options = labels.flatMap((label) => {
    const values = new Set([...labelSets, selectedLabels.value].flatMap((set) => set[label] ?? []));
    return [...values].sort().map((value) => ({ label, value }));
  });
  const selectsPart = ({ label, value }: (typeof options)[number]) => labelSets.some((set) => set[label] !== value);
  if (!chosen && !options.some(selectsPart)) return null;

  function choose(index: number) {
    const option = options[index];
    const changes = labels.map((label) => [label, label === option?.label ? option.value : undefined]);
    update({ ...Object.fromEntries(changes), page: undefined });
  }
  const hasOneLabel = options.every(({ label }) => label === options[0].label);
  return (
    <select
      aria-label={title}
      value={options.findIndex(({ label, value }) => label === chosen && value === selectedLabels.value[label])}
      onChange={(event) => choose(Number(event.currentTarget.value))}
    >
      <option value={-1}>All {title.toLowerCase()}s</option>
      {options.map(({ label, value }, i) => (
        <option value={i}>{hasOneLabel ? value : `${value} (${label})`}</option>
      ))}
    </select>
  );
}
