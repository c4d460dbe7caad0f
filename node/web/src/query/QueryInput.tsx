import { useEffect, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { api } from "../core/api";
import type { ApiError } from "../core/http";
import { settings } from "../core/status";
import { period } from "../core/time";
import type { Editor, Server } from "../editor/options";
import { plainMessage } from "./results";

interface Props {
  letter: string;
  text: string;
  /** Why the query has failed when it was run. */
  error?: string;
  takesFocus: boolean;
  onChange(text: string): void;
  onRun(): void;
  onRemove?(): void;
}

export function QueryInput(props: Props) {
  const { letter, text, error, onRemove } = props;
  const parent = useRef<HTMLDivElement>(null);
  const latest = useRef(props);
  latest.current = props;
  const [editor, setEditor] = useState<Editor>();
  const [problem, setProblem] = useState("");
  const problemId = useId();

  async function open() {
    const { createEditor } = await import("./editor.js");
    if (!parent.current) return;
    const created = createEditor({
      parent: parent.current,
      text: latest.current.text,
      attributes: { "aria-label": `Query ${letter}`, "aria-describedby": problemId },
      nonce: document.querySelector("script")!.nonce!,
      server: server(),
      onChange: (text) => latest.current.onChange(text),
      onRun: () => latest.current.onRun(),
      onProblem: setProblem,
    });
    if (latest.current.takesFocus) created.focus();
    setEditor(created);
  }
  useEffect(() => void open().catch(() => setProblem("The editor cannot be loaded. Reload the page.")), []);
  useEffect(() => () => editor?.destroy(), [editor]);
  // A deferred effect could run after the next keystroke, and undo it.
  useLayoutEffect(() => editor?.setText(text), [editor, text]);

  return (
    <div class="query-input">
      {onRemove && <strong aria-hidden="true">{letter}</strong>}
      <div>
        <div class="editor mono" ref={parent} />
        <div class="bad" id={problemId} role="status">
          {problem || error}
        </div>
      </div>
      {onRemove && (
        <button class="quiet" aria-label={`Remove query ${letter}`} onClick={onRemove}>
          Remove
        </button>
      )}
    </div>
  );
}

function server(): Server {
  return {
    functions: settings.functions,
    read: async <T,>(path: string, parameters: object) =>
      (await api<T>(path, { ...parameters, start: period.value.start })).data,
    // The route refuses the operators </ and >/, which are valid where < and > are.
    check: (query) =>
      api("format_query", { query: query.replace(/([<>])\//g, "$1 ") }, { maxAge: 0 }).then(
        () => undefined,
        (error: ApiError) => (error.status === 400 ? plainMessage(error) : undefined),
      ),
  };
}
