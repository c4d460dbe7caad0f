import { completeTo, isBehind } from "../core/completeness";
import { clock, duration } from "../core/format";
import { completeness, now } from "../core/status";
import { range } from "../core/time";
import { region } from "../core/url";

/** Says why graphs are hatched. */
export function LateRegions() {
  const isMissing = (time: number) => isBehind(time) && time < range.value.end;
  const late = completeness.value!.regions.filter(
    (entry) => isMissing(entry.complete_to_ms) && (region.value ?? entry.region) === entry.region,
  );
  if (!late.length && !region.value && isMissing(completeTo()))
    late.push({ region: "Some data", complete_to_ms: completeTo() });
  if (!late.length) return null;
  return (
    <div class="message late" role="status">
      {late.map(({ region, complete_to_ms }) => (
        <p>
          <strong>
            {region} is lagging by {duration(now.value - complete_to_ms)}:
          </strong>{" "}
          its spans wait at the edge. Lines that include them end at {clock(complete_to_ms)}, and fill in when they
          arrive.
        </p>
      ))}
    </div>
  );
}
