// Draws the results as an SVG with one bar chart per row. The background is opaque, so that the chart is legible on
// both light and dark pages.

import { PEERS, type Labels } from "../harness/programs.ts";
import { betterPeers, formatValue, isHigherBetter, type Row } from "./rows.ts";

const COLUMNS = 3;
const MARGIN = 20;
const HEADER_HEIGHT = 84;
const PANEL = { width: 300, titleHeight: 26, gap: 28 };
const BAR = { left: 112, widthMax: 118, height: 12, pitch: 17 };
const COLORS = { text: "#1f2328", muted: "#59636e", kvd: "#0969da", peer: "#afb8c1", betterPeer: "#e16f24" };

/** Draws every row that has a peer and is not a detail. `caption` describes the machine. */
export function chartOf(rows: readonly Row[], labels: Labels, caption: string): string {
  const shown = rows.filter((row) => !row.isDetail && barsOf(row).length > 1);
  const panels: string[] = [];
  let y = HEADER_HEIGHT;
  for (let start = 0; start < shown.length; start += COLUMNS) {
    const line = shown.slice(start, start + COLUMNS);
    for (const [column, row] of line.entries())
      panels.push(
        `<g transform="translate(${MARGIN + column * PANEL.width} ${y})">`,
        ...panel(row, labels),
        "</g>",
      );
    y += PANEL.titleHeight + Math.max(...line.map((row) => barsOf(row).length)) * BAR.pitch + PANEL.gap;
  }
  const width = 2 * MARGIN + COLUMNS * PANEL.width;
  const title = "kvd compared with its peers";
  const legendX = MARGIN + (COLUMNS - 1) * PANEL.width;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${y}" viewBox="0 0 ${width} ${y}" role="img" font-family="Helvetica, Arial, sans-serif" font-size="12" fill="${COLORS.text}">`,
    `<title>${title}</title>`,
    `<rect width="${width}" height="${y}" rx="8" fill="#fff"/>`,
    text(MARGIN, 32, title, ' font-size="18" font-weight="bold"'),
    text(
      MARGIN,
      52,
      `${caption} One member unless noted. Each panel has its own scale.`,
      ` fill="${COLORS.muted}"`,
    ),
    bar(legendX, 21, BAR.height, COLORS.betterPeer),
    text(legendX + 18, 31, "Peer with a better result than kvd"),
    ...panels,
    "</svg>\n",
  ].join("\n");
}

function barsOf({ medians }: Row) {
  return (["kvd", ...PEERS] as const).flatMap((program) => {
    const value = medians[program];
    return value === undefined ? [] : [{ program, value }];
  });
}

function panel(row: Row, labels: Labels): readonly string[] {
  const bars = barsOf(row);
  const largest = Math.max(Number.MIN_VALUE, ...bars.map(({ value }) => value));
  return [
    text(0, 0, row.title, ' font-weight="bold"'),
    text(
      0,
      16,
      `${row.unit}, ${isHigherBetter(row) ? "higher" : "lower"} is better`,
      ` fill="${COLORS.muted}"`,
    ),
    ...bars.flatMap(({ program, value }, position) => {
      const y = PANEL.titleHeight + position * BAR.pitch;
      const width = Math.max(1, Math.round((value / largest) * BAR.widthMax));
      const role = program === "kvd" ? "kvd" : betterPeers(row).includes(program) ? "betterPeer" : "peer";
      return [
        text(0, y + 10, labels[program] ?? program),
        bar(BAR.left, y, width, COLORS[role]),
        text(BAR.left + width + 5, y + 10, formatValue(value)),
      ];
    }),
  ];
}

function bar(x: number, y: number, width: number, color: string): string {
  return `<rect x="${x}" y="${y}" width="${width}" height="${BAR.height}" fill="${color}"/>`;
}

function text(x: number, y: number, content: string, attributes = ""): string {
  return `<text x="${x}" y="${y}"${attributes}>${content.replaceAll("&", "&amp;").replaceAll("<", "&lt;")}</text>`;
}
