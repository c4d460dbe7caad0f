// The controls of a long table. Their state is in the URL, so a view has only one such table.
import { useEffect, useRef } from "preact/hooks";
import { count } from "../core/format";
import { parameters, update } from "../core/url";

export const PAGE_ROWS = 20;
const TYPING_PAUSE_MS = 150;

export const searchText = () => (parameters.value.search ?? "").trim();
export const requestedPage = () => Math.max(1, Math.floor(Number(parameters.value.page)) || 1);
export const lastPage = (total: number) => Math.max(1, Math.ceil(total / PAGE_ROWS));

export function rowsOfPage<Row>(rows: Row[]): Row[] {
  const page = Math.min(requestedPage(), lastPage(rows.length));
  return rows.slice((page - 1) * PAGE_ROWS, page * PAGE_ROWS);
}

export function Search({ label, parameter = "search" }: { label: string; parameter?: string }) {
  const input = useRef<HTMLInputElement>(null);
  const timer = useRef(0);
  const search = parameters.value[parameter] ?? "";
  useEffect(() => {
    if (document.activeElement !== input.current) input.current!.value = search;
  }, [search]);
  useEffect(() => () => clearTimeout(timer.current), []);

  function onInput() {
    clearTimeout(timer.current);
    const apply = () => update({ [parameter]: input.current!.value || undefined, page: undefined }, { replace: true });
    timer.current = setTimeout(apply, TYPING_PAUSE_MS);
  }
  return (
    <input
      ref={input}
      type="search"
      aria-label={label}
      placeholder={label}
      autocapitalize="off"
      spellcheck={false}
      onInput={onInput}
    />
  );
}

export function Pager({ total }: { total: number }) {
  const last = lastPage(total);
  const page = Math.min(requestedPage(), last);
  const button = (text: string, target: number) => {
    const exists = target >= 1 && target <= last;
    return (
      <button aria-disabled={!exists} onClick={() => exists && update({ page: target }, { replace: true })}>
        {text}
      </button>
    );
  };
  return (
    <div class="tools pager">
      <span class="note" role="status">
        {total
          ? `${count((page - 1) * PAGE_ROWS + 1)}–${count(Math.min(total, page * PAGE_ROWS))} of ${count(total)}`
          : "Nothing found"}
      </span>
      {last > 1 && button("Previous", page - 1)}
      {last > 1 && button("Next", page + 1)}
    </div>
  );
}

interface SortProps {
  title: string;
  column: string;
  /** The column by which the table is sorted. */
  sort?: string;
}

/** Names are sorted in ascending order and numbers in descending order. A second click reverses that. */
export function SortHeader({ title, column, sort }: SortProps) {
  const [isActive, isText] = [sort === column, column === "name"];
  const change = { sort: column, reverse: isActive && !isReversed() ? 1 : undefined, page: undefined };
  return (
    <th
      scope="col"
      class={isText ? "" : "number"}
      aria-sort={isActive ? (isText === isReversed() ? "descending" : "ascending") : undefined}
    >
      <button class="sort" onClick={() => update(change, { replace: true })}>
        {title}
      </button>
    </th>
  );
}

export const isReversed = () => parameters.value.reverse !== undefined;
