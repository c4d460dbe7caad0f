import { plural } from "../core/format";
import type { PlanStep, QueryReport } from "../core/responses";
import { advice, amount, notableReads, readSentences, timeSentence } from "./sentences";

/** What a query has read, and where its time went. Each scan of the plan has the number of its read. */
export function Report({ report, plan }: { report: QueryReport; plan?: PlanStep[] }) {
  const reads = notableReads(report);
  return (
    <div class="report">
      <p>
        {timeSentence(report)}
        {reads.length > 1 && ` In all, it read ${amount(report.counts)}.`}
      </p>
      {plan && (
        <pre class="report-plan" aria-label="Plan">
          {plan.map((step) => `${"  ".repeat(step.depth)}${step.text}${step.scan ? `  [${step.scan}]` : ""}\n`)}
        </pre>
      )}
      {reads.map((read) => (
        <div class="report-read">
          {plan && read.scan && `[${read.scan}] `}
          <code>{read.selector}</code>
          {read.operators.length > 0 && (
            <pre class="report-plan" aria-label="Operators">
              {read.operators.map((operator) => `${"  ".repeat(operator.depth)}${operator.text}\n`)}
            </pre>
          )}
          <p>{[...readSentences(read), timeSentence(read)].join(" ")}</p>
          {advice(read) && <p class={read.label ? "message" : "muted"}>{advice(read)}</p>}
        </div>
      ))}
      {report.omittedReads > 0 && <p class="muted">It had {plural(report.omittedReads, "faster read")} besides.</p>}
    </div>
  );
}
