import { problemOf } from "../keys/writes.ts";
import { IconButton } from "../parts/button.tsx";
import { notifyProblem } from "../parts/notice.ts";
import { visibleKey } from "../parts/whitespace.ts";

/** Shows a granted role or key pattern. `remove` revokes it. */
export function Chip(props: {
  readonly text: string;
  readonly label: string;
  readonly remove: (() => Promise<void>) | null;
}) {
  const { text, label, remove } = props;
  return (
    <span class="chip">
      <code>{visibleKey(text)}</code>
      {remove !== null && (
        <IconButton icon="close" label={label} onClick={() => problemOf(remove).then(notifyProblem)} />
      )}
    </span>
  );
}
