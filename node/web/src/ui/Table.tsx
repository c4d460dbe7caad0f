import type { ComponentChildren } from "preact";

export type Column<Row> = [title: string, cell: (row: Row) => ComponentChildren, className?: string];

/** A plain table, whose first column names its rows. It scrolls sideways where it does not fit. */
export function Table<Row>({ label, rows, columns }: { label: string; rows: Row[]; columns: Column<Row>[] }) {
  return (
    <div class="scroll" tabIndex={0} role="group" aria-label={label}>
      <table>
        <thead>
          <tr>
            {columns.map(([title, , className]) => (
              <th scope="col" class={className}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr>
              {columns.map(([, cell, className], i) =>
                i ? (
                  <td class={className}>{cell(row)}</td>
                ) : (
                  <th scope="row" class={className}>
                    {cell(row)}
                  </th>
                ),
              )}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
