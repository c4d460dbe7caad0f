/** The PromQL editor. It is most of the web UI's code, and so is loaded only when a query opens. */

import {
  acceptCompletion,
  autocompletion,
  closeBrackets,
  closeBracketsKeymap,
  closeCompletion,
  insertBracket,
  moveCompletionSelection,
} from "@codemirror/autocomplete";
import { history, historyKeymap, insertNewlineAndIndent, standardKeymap } from "@codemirror/commands";
import { bracketMatching } from "@codemirror/language";
import { linter } from "@codemirror/lint";
import { EditorView, keymap, placeholder } from "@codemirror/view";
import { LanguageType, promQLLanguage } from "@prometheus-io/codemirror-promql";
import { complete } from "./completion";
import type { Editor, EditorOptions } from "./options";
import { findProblems } from "./problems";
import { theme } from "./theme";

export function createEditor(options: EditorOptions): Editor {
  const { parent, text, attributes, nonce, server, onChange, onProblem, onRun } = options;
  function run(view: EditorView) {
    closeCompletion(view);
    onRun();
    return true;
  }
  async function lint(view: EditorView) {
    const { doc } = view.state;
    const problems = await findProblems(view, server);
    if (doc === view.state.doc) onProblem(problems[0]?.message ?? "");
    return problems;
  }
  const view = new EditorView({
    parent,
    doc: text,
    extensions: [
      EditorView.cspNonce.of(nonce),
      EditorView.contentAttributes.of(attributes),
      EditorView.lineWrapping,
      EditorView.updateListener.of((update) => update.docChanged && onChange(update.state.doc.toString())),
      EditorView.domEventHandlers({ beforeinput: typeOverSelection }),
      promQLLanguage(LanguageType.PromQL),
      // Nothing is selected at first, so that Enter runs what was typed.
      autocompletion({ override: [(context) => complete(context, server)], selectOnOpen: false, icons: false }),
      linter(lint, { delay: 400 }),
      keymap.of([
        { key: "Enter", run, shift: insertNewlineAndIndent },
        { key: "Tab", run: acceptSelectedOrFirst },
        ...closeBracketsKeymap,
        ...standardKeymap,
        ...historyKeymap,
      ]),
      history(),
      closeBrackets(),
      bracketMatching(),
      placeholder("PromQL, such as the name of a metric"),
      theme,
    ],
  });
  return {
    setText(insert) {
      const { doc } = view.state;
      if (insert !== doc.toString()) view.dispatch({ changes: { from: 0, to: doc.length, insert } });
    },
    focus: () => view.focus(),
    destroy: () => view.destroy(),
  };
}

const acceptSelectedOrFirst = (view: EditorView) =>
  acceptCompletion(view) || (moveCompletionSelection(true)(view) && acceptCompletion(view));

/** Chromium would keep the colour of the selected text in a style attribute, which the web UI's policy forbids. */
function typeOverSelection({ inputType, data }: InputEvent, view: EditorView) {
  const { state } = view;
  if (inputType !== "insertText" || !data || state.selection.main.empty) return false;
  view.dispatch(insertBracket(state, data) ?? state.update(state.replaceSelection(data), { userEvent: "input.type" }));
  return true;
}
