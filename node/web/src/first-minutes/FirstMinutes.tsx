import { useRef } from "preact/hooks";
import { plural } from "../core/format";
import { hasKey } from "../core/key";
import { hasCredentials } from "../core/session";
import { REFRESH_MS } from "../core/status";
import { Card } from "../ui/Card";
import { Copyable } from "../ui/Copy";
import { useArrivals } from "./arrivals";
import { recipes } from "./recipes";
import "./first-minutes.css";

export function FirstMinutes() {
  return (
    <>
      <Reception />
      <div class="recipes">
        {recipes().map(([title, note, text]) => (
          <Card title={title} note={note}>
            <Copyable text={text} label={`the snippet: ${title}`} />
          </Card>
        ))}
      </div>
      <p class="note">
        {hasCredentials.value ? (
          "Replace KEY with an API key that has the write scope."
        ) : (
          <>
            To look around first, start <code>tributary dev --demo</code>.
          </>
        )}
        {location.protocol === "https:" && (
          <>
            {" "}
            Unless you have given the node your own certificate, senders have to trust the CA certificate that{" "}
            <code>tributary ctl ca show</code> prints.
          </>
        )}
      </p>
    </>
  );
}

function Reception() {
  const arrivals = useArrivals();
  const { spans = 0, rejections = [] } = arrivals ?? {};
  const dueAt = useRef<number | undefined>(undefined);
  // The span's window has to end, and the web UI loads it at the refresh after that.
  if (spans) dueAt.current ??= (Math.ceil(Date.now() / REFRESH_MS) + 1) * REFRESH_MS;
  const waitMs = (dueAt.current ?? 0) - Date.now();
  const received = `${plural(spans, "span")} received`;
  return (
    <Card title="No spans to show yet">
      <p class="reception">
        <strong role="status" class={spans ? "good" : ""}>
          {spans ? received : "Waiting for the first span"}
        </strong>
        {!spans &&
          (arrivals === null ? ". It appears here within 20 s." : ". Send one, and it is confirmed here immediately.")}
        {spans > 0 &&
          (waitMs > -REFRESH_MS
            ? `; the graph follows in ${Math.max(1, Math.ceil(waitMs / 1000))} s.`
            : " by this node, but none belongs to this time range, region and tenant.")}
      </p>
      {hasKey && arrivals && (
        <p class="message">An operator key cannot read span metrics. Use a tenant's API key to see its services.</p>
      )}
      <div role="status">
        {rejections.map((text) => (
          <p class="message bad">{text}</p>
        ))}
      </div>
    </Card>
  );
}
