// A line chart of recent samples, with labelled axes and the latest value.

import { age, number } from "../parts/format.ts";

const WIDTH = 300;
const HEIGHT = 60;
/** The chart initially spans this long, and compresses as more samples arrive. */
const SPAN_MIN_MS = 60_000;

/** A measurement at a `performance.now()` time. A null value leaves a gap in the line. */
export type Point = readonly [atMs: number, value: number | null];

export function Chart({ title, points }: { readonly title: string; readonly points: readonly Point[] }) {
  const [endMs, last] = points.at(-1) ?? [0, null];
  const spanMs = Math.max(1, Math.ceil((endMs - (points[0]?.[0] ?? 0)) / SPAN_MIN_MS)) * SPAN_MIN_MS;
  const peak = Math.max(1, ...points.map(([, value]) => value ?? 0));
  const magnitude = 10 ** Math.floor(Math.log10(peak));
  const top = Math.ceil(peak / magnitude) * magnitude;
  const shown = last === null ? "–" : number(last < 10 ? Math.round(last * 10) / 10 : Math.round(last));
  const line = points.map(([atMs, value], at) => {
    if (value === null) return "";
    const x = WIDTH * (1 - (endMs - atMs) / spanMs);
    const y = HEIGHT - (value / top) * (HEIGHT - 2) - 1;
    return `${points[at - 1]?.[1] == null ? "M" : "L"}${x.toFixed(1)} ${y.toFixed(1)}`;
  });
  return (
    <figure class="chart">
      <figcaption>
        {title} <b>{shown}</b>
      </figcaption>
      <div class="axis y" aria-hidden="true">
        <span>{number(top)}</span>
        <span>0</span>
      </div>
      <svg
        viewBox={`0 0 ${WIDTH} ${HEIGHT}`}
        preserveAspectRatio="none"
        role="img"
        aria-label={`${title}: ${shown}; at most ${number(top)} in the last ${age(spanMs)}`}
      >
        <path d={line.join("")} />
      </svg>
      <div class="axis x" aria-hidden="true">
        <span>{age(spanMs)} ago</span>
        <span>now</span>
      </div>
    </figure>
  );
}
