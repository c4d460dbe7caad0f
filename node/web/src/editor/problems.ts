import { syntaxTree } from "@codemirror/language";
import type { Diagnostic } from "@codemirror/lint";
import type { EditorView } from "@codemirror/view";
import { PromQLExtension } from "@prometheus-io/codemirror-promql";
import type { Server } from "./options";

const lintSyntax = new PromQLExtension().getLinter().promQL();

/** Finds the errors in a query. The server has the last word, but does not say where an error is. */
export async function findProblems(view: EditorView, server: Server): Promise<Diagnostic[]> {
  const text = view.state.doc.toString();
  if (!text.trim()) return [];
  const missing: Diagnostic[] = [];
  let errorAt: number | undefined;
  syntaxTree(view.state).iterate({
    enter({ name, type, from, to }) {
      if (type.isError) errorAt ??= from;
      const word = text.slice(from, to);
      if ((name === "FunctionIdentifier" || name === "AggregateOp") && !server.functions.includes(word.toLowerCase())) {
        missing.push({ from, to, severity: "error", message: `Tributary does not have the function ${word}` });
      }
    },
  });
  if (missing.length) return missing;
  const local = await lintSyntax(view);
  const message = await server.check(text);
  if (!message) return [];
  if (local.length) return [...local];
  const from = errorAt === undefined ? 0 : Math.max(0, Math.min(errorAt, text.trimEnd().length - 1));
  return [{ from, to: text.length, severity: "error", message }];
}
