import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { EditorView } from "@codemirror/view";
import { tags } from "@lezer/highlight";

/** The editor's looks. The colours are the web UI's, so they follow its dark mode. */
export const theme = [
  EditorView.theme({
    "&.cm-focused": { outline: "2px solid var(--accent)", borderRadius: "7px" },
    ".cm-scroller": { fontFamily: "inherit", lineHeight: "inherit" },
    ".cm-content": { padding: "8px 0", caretColor: "var(--text)" },
    ".cm-line": { padding: "0 10px" },
    ".cm-placeholder": { color: "var(--muted)" },
    ".cm-tooltip": { background: "var(--card)", border: "1px solid var(--line)", boxShadow: "var(--shadow)" },
    ".cm-tooltip.cm-tooltip-autocomplete > ul": { fontFamily: "inherit", maxHeight: "18em" },
    ".cm-tooltip.cm-tooltip-autocomplete > ul > li": { padding: "3px 10px" },
    ".cm-tooltip-autocomplete ul li[aria-selected]": { background: "var(--accent)", color: "var(--on-accent)" },
    ".cm-completionMatchedText": { textDecoration: "none", fontWeight: "700" },
  }),
  syntaxHighlighting(
    HighlightStyle.define([
      { tag: [tags.function(tags.variableName), tags.operatorKeyword, tags.modifier], color: "var(--accent)" },
      { tag: tags.string, color: "var(--good)" },
      { tag: tags.number, color: "var(--warn)" },
      { tag: tags.comment, color: "var(--muted)" },
    ]),
  ),
];
