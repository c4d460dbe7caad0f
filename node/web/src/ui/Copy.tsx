import { useState } from "preact/hooks";

const CONFIRMATION_MS = 2000;

interface Props {
  text: string;
  /** What is copied, for screen readers. */
  label?: string;
  caption?: string;
}

export function CopyButton({ text, label, caption = "Copy" }: Props) {
  const [isCopied, setCopied] = useState(false);
  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
      setCopied(true);
      setTimeout(() => setCopied(false), CONFIRMATION_MS);
    } catch {
      // Browsers allow the clipboard only on https and localhost, and may refuse it there too.
      prompt("Copy this text:", text);
    }
  }
  return (
    <button type="button" onClick={copy} aria-live="polite">
      {isCopied ? "Copied" : caption}
      {label && <span class="unseen"> {label}</span>}
    </button>
  );
}

export function Copyable({ text, label }: Props) {
  return (
    <div class="copyable">
      <pre>{text}</pre>
      <CopyButton text={text} label={label} />
    </div>
  );
}
