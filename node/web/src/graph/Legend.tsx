import type { Line } from "./chart";

interface Props {
  lines: Line[];
  only?: string;
  onChoose: (name?: string) => void;
}

/** A click on a name shows that line alone, and a second click shows all again. */
export function Legend({ lines, only, onChoose }: Props) {
  const present = lines.filter((line) => !line.isEarlier);
  return (
    <div class={`legend ${only === undefined ? "" : "narrowed"}`}>
      {present.length > 1 &&
        present.map((line) => (
          <button
            class="quiet"
            title={line.name}
            aria-pressed={line.name === only}
            onClick={() => onChoose(line.name === only ? undefined : line.name)}
          >
            <Swatch line={line} />
            <span class="clip">{line.name}</span>
          </button>
        ))}
    </div>
  );
}

export const Swatch = ({ line }: { line: Line }) => <i class="swatch" style={{ background: line.color }} />;
