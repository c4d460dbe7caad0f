import { plural } from "../core/format";
import type { QueryReport } from "../core/responses";
import { advice, amount, notableReads, readSentences, timeSentence } from "./sentences";

/** What a query has read, and where its time went. */
export function Report({ report }: { report: QueryReport }) {
  const reads = notableReads(report);
  return (
    <div class="report">
      <p>
        {timeSentence(report)}
        {reads.length > 1 && ` In all, it read ${amount(report.counts)}.`}
      </p>
      {reads.map((read) => (
        <div class="report-read">
          <code>{read.selector}</code>
          <p>{[...readSentences(read), timeSentence(read)].join(" ")}</p>
          {advice(read) && <p class={read.label ? "message" : "muted"}>{advice(read)}</p>}
        </div>
      ))}
      {report.omittedReads > 0 && <p class="muted">It had {plural(report.omittedReads, "faster read")} besides.</p>}
    </div>
  );
}
