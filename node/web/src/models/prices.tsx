// Tokens without a price are in no cost, so every cost that lacks some says so.
import { dollars } from "../core/format";
import { chosenTenant } from "../core/tenant";
import { MODEL, valueTitle } from "../service/scope";
import { Copyable } from "../ui/Copy";
import { type Period, increases, tokensMetric } from "./metrics";

const MAX_NAMES = 8;

/** The models that have tokens without a price in the period, those with the most first. */
export async function loadUnpriced(matchers: string[], period: Period, signal: AbortSignal): Promise<string[]> {
  const found = await increases(tokensMetric("model_unpriced"), matchers, [MODEL], period, signal);
  return found.sort((a, b) => b.value - a.value).map(({ labels }) => valueTitle(labels[MODEL]));
}

export function Cost({ value, isPartial }: { value: number; isPartial: boolean }) {
  if (!isPartial) return <>{dollars(value)}</>;
  return <span class="warn">{value > 0 ? `at least ${dollars(value)}` : "no price"}</span>;
}

export function MissingPrices({ models, showsCommand = false }: { models: string[]; showsCommand?: boolean }) {
  if (!models.length) return null;
  const more = models.length > MAX_NAMES ? ` and ${models.length - MAX_NAMES} more` : "";
  // The name comes from the URL, so only a plain one may enter a shell command.
  const tenant = /^[\w.-]+$/.test(chosenTenant.value ?? "") ? ` --tenant ${chosenTenant.value}` : "";
  return (
    <>
      <p class="message">
        The cost does not include tokens of <b>{models.slice(0, MAX_NAMES).join(", ")}</b>
        {more} that have no price.
        {showsCommand && (
          <>
            {" "}
            Import LiteLLM's price file, or add the prices to <code>metrics.prices</code> in the tenant's file. They
            also apply to past calls.
          </>
        )}
      </p>
      {showsCommand && (
        <Copyable text={`tributary ctl price import model_prices_and_context_window.json${tenant}`} label="command" />
      )}
    </>
  );
}
