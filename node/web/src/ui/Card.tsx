import type { ComponentChildren } from "preact";

interface Props {
  title: string;
  note?: ComponentChildren;
  /** Controls at the right of the title. */
  tools?: ComponentChildren;
  isStale?: boolean;
  children?: ComponentChildren;
}

export function Card({ title, note, tools, isStale, children }: Props) {
  return (
    <section class="card" aria-label={title} aria-busy={isStale}>
      <div class="card-head">
        <h2>{title}</h2>
        {note && <span class="note">{note}</span>}
        {tools && <div class="tools">{tools}</div>}
      </div>
      {children}
    </section>
  );
}

export function Problem({ error }: { error?: Error }) {
  return error ? (
    <p class="message bad" role="alert">
      {error.message}
    </p>
  ) : null;
}

/** The server's warnings, such as that a shard does not answer. Late edges have a note of their own. */
export function Warnings({ texts = [] }: { texts?: string[] }) {
  return (
    <>
      {texts
        .filter((text) => !/^edge .* s behind/.test(text))
        .map((text) => (
          <p class="message">{text}</p>
        ))}
    </>
  );
}
