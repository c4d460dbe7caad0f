import { type Format, clock } from "../core/format";
import { type Chart, type Line, timesOf } from "./chart";

interface Props {
  title: string;
  chart: Chart;
  lines: Line[];
  format: Format;
}

/** The values of a graph, the newest first. */
export function GraphTable({ title, chart, lines, format }: Props) {
  const cell = (value: number | null, time: number) => {
    if (value !== null) return format(value);
    return time > (chart.missingFrom ?? Infinity) ? "missing" : "–";
  };
  const rows = timesOf(chart).map((time, i) => (
    <tr>
      <th scope="row">{clock(time, true)}</th>
      {lines.map((line) => (
        <td class="number">{cell(line.values[i], time)}</td>
      ))}
    </tr>
  ));
  return (
    <div class="graph-table" tabIndex={0} role="group" aria-label={`Values of ${title}`}>
      <table>
        <thead>
          <tr>
            <th scope="col">Time</th>
            {lines.map((line) => (
              <th scope="col" class="number">
                {line.name}
                {line.isEarlier && ", before"}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>{rows.reverse()}</tbody>
      </table>
    </div>
  );
}
