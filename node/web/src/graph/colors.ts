const PALETTE_SIZE = 8;
const GOLDEN_ANGLE = 137.5;
/** These show on light and on dark backgrounds. */
const LIGHTNESSES = [0.52, 0.76, 0.64];

/** A colour that no other position has. The first ones are those of the palette. */
export function colorAt(position: number): string {
  if (position < PALETTE_SIZE) return `var(--series-${position})`;
  return `oklch(${LIGHTNESSES[position % LIGHTNESSES.length]} 0.16 ${(position * GOLDEN_ANGLE) % 360})`;
}

/** Replaces a CSS variable by its value, since a canvas knows no variables. */
export const resolveColor = (color: string) =>
  color.replace(/var\((.+)\)/, (_, name) => getComputedStyle(document.documentElement).getPropertyValue(name));
