// A line chart of recent samples, with the latest value.

import { number } from "../parts/format.ts";

const WIDTH = 300;
const HEIGHT = 60;
/** The chart initially spans this many samples, and compresses as more arrive. */
const POINTS_MIN = 30;

export function Chart({
  title,
  values,
}: {
  readonly title: string;
  readonly values: readonly (number | null)[];
}) {
  const last = values.at(-1) ?? null;
  const top = Math.max(1, ...values.map((value) => value ?? 0));
  const shown = last === null ? "–" : number(last < 10 ? Math.round(last * 10) / 10 : Math.round(last));
  const stepPx = WIDTH / (Math.max(POINTS_MIN, values.length) - 1);
  const lines: string[] = [];
  let isOpen = false;
  for (const [at, value] of values.entries()) {
    if (value !== null) {
      const x = WIDTH - (values.length - 1 - at) * stepPx;
      lines.push(
        `${isOpen ? "L" : "M"}${x.toFixed(1)} ${(HEIGHT - (value / top) * (HEIGHT - 4) - 2).toFixed(1)}`,
      );
    }
    isOpen = value !== null;
  }
  return (
    <figure class="chart">
      <figcaption>
        {title} <b>{shown}</b>
      </figcaption>
      <svg
        viewBox={`0 0 ${WIDTH} ${HEIGHT}`}
        preserveAspectRatio="none"
        role="img"
        aria-label={`${title}: ${shown}; recent peak ${number(Math.round(top))}`}
      >
        <path d={lines.join("")} />
      </svg>
    </figure>
  );
}
