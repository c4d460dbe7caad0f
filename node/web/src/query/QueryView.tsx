import { useSignal } from "@preact/signals";
import { useEffect, useLayoutEffect, useState } from "preact/hooks";
import { api } from "../core/api";
import { useLoad } from "../core/load";
import { selectedMatchers } from "../core/promql";
import { parameters } from "../core/url";
import { Card } from "../ui/Card";
import { QueryInput } from "./QueryInput";
import { ResultCard } from "./ResultCard";
import { SlowQueries } from "./SlowQueries";
import { Suggestions } from "./Suggestions";
import { remember } from "./history";
import { adoptPrometheusLink, queries, setQueries, showsTable } from "./links";
import { isNarrowed, letterOf, loadResults } from "./results";
import "./query.css";

export function QueryView() {
  const asked = queries.value;
  const orEmpty = (texts: string[]) => (texts.length ? texts : [""]);
  const drafts = useSignal(orEmpty(asked));
  const [runs, setRuns] = useState(0);
  useLayoutEffect(adoptPrometheusLink, [parameters.value]);
  useEffect(() => void (drafts.value = orEmpty(asked)), [JSON.stringify(asked)]);

  // Viewers of one link share its answer, until they run it themselves.
  const loaded = useLoad(asked.length ? [asked, showsTable.value, runs] : undefined, (signal) =>
    loadResults(asked, showsTable.value, { signal, maxAge: runs ? 0 : undefined }),
  );

  function run(texts = drafts.value) {
    const given = texts.map((text) => text.trim()).filter(Boolean);
    drafts.value = orEmpty(given);
    remember(given);
    setQueries(given);
    setRuns(runs + 1);
  }

  async function format() {
    const before = drafts.value;
    const formatted = (query: string) =>
      api<string>("format_query", { query }).then(
        ({ data }) => data,
        () => query,
      );
    const after = await Promise.all(before.map(formatted));
    if (drafts.value === before) drafts.value = after;
  }

  return (
    <>
      <Card title="PromQL" note="Enter runs, Shift+Enter starts a new line, Tab completes">
        {drafts.value.map((text, i, all) => (
          <QueryInput
            letter={letterOf(i)}
            text={text}
            error={loaded.data?.errors.get(text)}
            takesFocus={!text}
            onChange={(changed) => (drafts.value = drafts.value.with(i, changed))}
            onRun={() => run()}
            onRemove={all.length > 1 ? () => run(all.toSpliced(i, 1)) : undefined}
          />
        ))}
        <div class="tools">
          <button class="primary" onClick={() => run()}>
            Run
          </button>
          <button onClick={() => (drafts.value = [...drafts.value, ""])}>Add query</button>
          <button onClick={format}>Format</button>
        </div>
        {!asked.every(isNarrowed) && (
          <p class="note">
            The chosen environment, namespace and region do not change a query. Add{" "}
            <code>{selectedMatchers().join(", ")}</code> to its selectors.
          </p>
        )}
      </Card>
      {asked.length > 0 && <ResultCard loaded={loaded} />}
      <Suggestions />
      <SlowQueries />
    </>
  );
}
