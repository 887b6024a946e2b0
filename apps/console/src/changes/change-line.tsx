// Renders one change with an inline diff.

import type { AgeOf } from "../parts/ages.ts";
import { Button } from "../parts/button.tsx";
import { now } from "../parts/now.ts";
import { age, number } from "../parts/format.ts";
import { linkTo } from "../route.ts";
import { difference } from "./difference.ts";
import type { Change } from "./feed.ts";
import { visibleKey, visibleParts, type Parts } from "../parts/whitespace.ts";

/** The key is shown relative to the directory `below`. With `onOpen`, the change gets a button. */
export function ChangeLine(props: {
  readonly change: Change;
  readonly below: string;
  readonly ageOf?: AgeOf;
  readonly onOpen?: () => void;
}) {
  const { change, below, ageOf, onOpen } = props;
  const { key, kind, before, after, times, isDirectory } = change;
  const name = key.slice(below.length + 1) || key;
  return (
    <li class={`change ${kind}`}>
      <p>
        <span class="mark" />
        <a href={linkTo("keys", key)}>
          {visibleKey(name)}
          {isDirectory && "/"}
        </a>
        <span class="what">{kind}</span>
        {times > 1 && <span class="times">{number(times)}×</span>}
        {ageOf !== undefined && <span class="what index">index {change.index}</span>}
        <time>{whenOf(change, ageOf)}</time>
        {onOpen !== undefined && (
          <Button kind="plain" onClick={onOpen}>
            Details
          </Button>
        )}
      </p>
      {before !== after && <Diff before={before || null} after={after || null} />}
    </li>
  );
}

/** Formats the age of a change, or returns null if it is unknown. */
export function whenOf({ atMs, index }: Change, ageOf?: AgeOf): string | null {
  const text = ageOf?.(index) ?? (atMs === null ? null : age(Math.max(0, now.value - atMs)));
  return text === null || text === "now" ? text : `${text} ago`;
}

/** Shows the part in which two values differ. A side that is null is omitted. */
export function Diff({ before, after }: { readonly before: string | null; readonly after: string | null }) {
  const [old, next] = difference(before ?? "", after ?? "");
  return (
    <>
      {before !== null && <Side label="before" parts={old} />}
      {after !== null && <Side label="after" parts={next} />}
    </>
  );
}

function Side({ label, parts }: { readonly label: "before" | "after"; readonly parts: Parts }) {
  return (
    <p class={`side ${label}`}>
      <span aria-label={label} role="img">
        {label === "before" ? "−" : "+"}
      </span>{" "}
      <code>{visibleParts(parts)}</code>
    </p>
  );
}
