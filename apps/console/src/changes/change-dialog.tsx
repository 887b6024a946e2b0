// Shows the whole diff of a change and of its transaction. It offers to revert them, or if their keys have changed
// since, to restore the version from before or after the change.

import { useSignal } from "@preact/signals";
import { Fragment } from "preact";
import { useEffect, useMemo } from "preact/hooks";
import { readNodes } from "../keys/value.ts";
import { describeError } from "../keys/writes.ts";
import type { EventNode, KeyEvent } from "../live/messages.ts";
import { FormDialog } from "../parts/form-dialog.tsx";
import { count } from "../parts/format.ts";
import { Problem } from "../parts/problem.tsx";
import { visibleKey } from "../parts/whitespace.ts";
import { Code, isCode, messageOf } from "../session/api.ts";
import { mayWrite } from "../session/me.ts";
import type { Change } from "./feed.ts";
import { Patch } from "./patch.tsx";
import {
  canKvctlUndo,
  isAppendedItem,
  isNeeded,
  obstacleTo,
  obstacleToMove,
  orphansOf,
  restore,
  ConflictError,
  stepsOf,
  versionOf,
  warningOf,
  type Side,
  type Step,
} from "./revert.ts";
import { obstacleToWhole, readTransaction, type Transaction } from "./transaction.ts";

const CONFLICTS = [Code.CompareFailed, Code.KeyNotFound, Code.KeyExists];

/** A transaction and the current nodes of its keys. They are not kept up to date, because a restore is conditional on them. */
interface Loaded extends Transaction {
  readonly nodes: readonly EventNode[];
  readonly orphans: readonly string[];
}

/** What the dialog offers. */
interface Offer {
  readonly steps: readonly Step[];
  readonly side: Side;
  /** Whether a key is no longer as the change left it. */
  readonly hasChanged: boolean;
  readonly obstacle: string | null;
}

export function ChangeDialog({ change, onClose }: { readonly change: Change; readonly onClose: () => void }) {
  const loaded = useSignal<Loaded | null>(null);
  const problem = useSignal<string | null>(null);
  const isAlone = useSignal(false);
  const chosenSide = useSignal<Side | null>(null);
  const load = async (signal: AbortSignal): Promise<void> => {
    try {
      const transaction = loaded.value ?? (await readTransaction(change, signal));
      const keys = transaction.events.map(({ node }) => node.key ?? "");
      const isWritable = mayWrite(change.key);
      const nodes = isWritable ? (await readNodes(keys, signal)).nodes : [];
      const orphans = isWritable ? await orphansOf(transaction.events, nodes) : [];
      loaded.value = { ...transaction, nodes, orphans };
    } catch (error) {
      if (!signal.aborted) problem.value = messageOf(error);
    }
  };
  useEffect(() => {
    const loading = new AbortController();
    void load(loading.signal);
    return () => loading.abort();
  }, []);
  const shown = loaded.value;
  const offer = useMemo(
    () => (shown !== null && mayWrite(change.key) ? offerOf(shown, isAlone.value, chosenSide.value) : null),
    [shown, isAlone.value, chosenSide.value],
  );
  const submit = async (_: object, gone: AbortSignal): Promise<string | null> => {
    try {
      if (offer !== null) await restore(offer.steps, gone);
      return null;
    } catch (error) {
      if (isCode(error, Code.LimitExceeded))
        return `${messageOf(error)} Nothing was written. Use kvctl undo --change ${change.index}.`;
      if (!(error instanceof ConflictError || isCode(error, ...CONFLICTS))) return describeError(error);
      chosenSide.value = offer?.side ?? null;
      await load(gone);
      return "A key has changed since this dialog read it. Nothing was written. Check the current version above.";
    }
  };
  const isOffered = offer !== null && offer.obstacle === null && offer.steps.some(isNeeded);
  return (
    <FormDialog
      title={[visibleKey(change.key), ` ${change.kind} at index ${change.index}`]}
      action={isOffered ? actionOf(offer) : null}
      isDanger
      isWide
      submit={submit}
      onClose={onClose}
    >
      {shown === null && problem.value === null && <p>Loading…</p>}
      {shown !== null && (shown.size ?? 1) > 1 && (
        <p class="note">One transaction changed {count(shown.size ?? 0, "key")}.</p>
      )}
      <Diffs
        events={shown?.events ?? (problem.value !== null && change.event !== null ? [change.event] : [])}
      />
      <Problem text={problem.value} />
      {shown !== null && offer !== null && (
        <>
          {offer.obstacle === null ? (
            <Effects offer={offer} onSide={(side) => (chosenSide.value = side)} />
          ) : (
            <Obstacle offer={offer} transaction={shown} onSide={(side) => (chosenSide.value = side)} />
          )}
          {shown.size !== 1 && (
            <label class="check">
              <input
                type="checkbox"
                checked={isAlone.value}
                onChange={(event) => (isAlone.value = event.currentTarget.checked)}
              />
              <span>Write only {visibleKey(change.key)}, and leave the other keys as they are</span>
            </label>
          )}
        </>
      )}
    </FormDialog>
  );
}

function offerOf(loaded: Loaded, isAlone: boolean, chosenSide: Side | null): Offer {
  const events = isAlone ? [loaded.event] : loaded.events;
  const hasChanged = stepsOf(events, loaded.nodes, "after").some(isNeeded);
  // A user who opens an old creation wants its value more often than a deletion.
  const defaultSide = events.every(({ prevNode }) => prevNode === undefined) ? "after" : "before";
  const side = hasChanged ? (chosenSide ?? defaultSide) : "before";
  const steps = stepsOf(events, loaded.nodes, side);
  const obstacle =
    (loaded.size === 1 ? null : obstacleToMove(loaded.event)) ??
    (isAlone ? null : obstacleToWhole(loaded)) ??
    obstacleTo(steps, Date.now(), loaded.orphans);
  return { steps, side, hasChanged, obstacle };
}

function actionOf({ steps, hasChanged }: Offer): string {
  const verb = hasChanged ? "Restore" : "Revert";
  return steps.length === 1 ? verb : `${verb} ${count(steps.length, "key")}`;
}

function Diffs({ events }: { readonly events: readonly KeyEvent[] }) {
  return (
    <div class="patches">
      {events.map((event) => (
        <Fragment key={event.node.key}>
          {events.length > 1 && <h3>{visibleKey(event.node.key ?? "")}</h3>}
          <Patch label="Diff" before={event.prevNode} after={versionOf(event, "after")} />
        </Fragment>
      ))}
    </div>
  );
}

interface OfferProps {
  readonly offer: Offer;
  readonly onSide: (side: Side) => void;
}

function SideChoice({ offer, onSide }: OfferProps) {
  if (!offer.hasChanged) return null;
  return (
    <p class="buttons" role="radiogroup" aria-label="Version to restore">
      {offer.steps.length === 1 ? "The key has" : "A key has"} changed since. Restore the version from
      {(["before", "after"] as const).map((side) => (
        <label key={side} class="check">
          <input type="radio" name="side" checked={offer.side === side} onChange={() => onSide(side)} />
          {side} this change
        </label>
      ))}
    </p>
  );
}

function Effects({ offer, onSide }: OfferProps) {
  const { steps, hasChanged } = offer;
  const needed = steps.filter(isNeeded);
  return (
    <>
      <SideChoice offer={offer} onSide={onSide} />
      {hasChanged && (
        <div class="patches">
          {needed.map(({ key, current, target }) => (
            <Fragment key={key}>
              <h3>
                {visibleKey(key)}{" "}
                <span class="soft">
                  {current === undefined ? "does not exist now" : `is now at index ${current.modifiedIndex}`}
                </span>
              </h3>
              <Patch label="Diff from the current version" before={current} after={target} />
            </Fragment>
          ))}
        </div>
      )}
      {needed.map((step) => {
        const warning = warningOf(step);
        return (
          warning !== null && (
            <p key={step.key} class="warning">
              {visibleKey(step.key)} {warning}
            </p>
          )
        );
      })}
      <p class="note">{effectOf(offer)}</p>
    </>
  );
}

function effectOf({ steps }: Offer): string {
  if (!steps.some(isNeeded)) return "This is the current version, so there is nothing to write.";
  if (steps.length > 1)
    return "All keys are restored in one transaction. If one of them changes first, nothing is written.";
  const effect = steps[0]?.target === undefined ? "The key is deleted" : "The value is restored";
  return `${effect}, unless the key changes first.`;
}

function Obstacle({ offer, transaction, onSide }: OfferProps & { readonly transaction: Loaded }) {
  const { event, events, size, nodes, orphans } = transaction;
  const hasItems = events.some(({ node }) => isAppendedItem(node.key ?? ""));
  const command = `kvctl undo --change ${event.node.modifiedIndex}${hasItems ? " --queues" : ""}`;
  const leftAlone = stepsOf(events, nodes, "before").filter(
    (step) => orphans.includes(step.key) || !canKvctlUndo(step, Date.now()),
  );
  const hasAdvice =
    leftAlone.length < (size ?? 1) && (size !== 1 || hasItems || (event.prevNode ?? event.node).dir === true);
  return (
    <>
      {offer.obstacle !== obstacleToWhole(transaction) && <SideChoice offer={offer} onSide={onSide} />}
      <p class="warning">{offer.obstacle}</p>
      {hasAdvice && (
        <p class="note">
          Run <code>{command}</code> as a user who may write all of the keys. It leaves locks and deleted keys
          with a TTL alone.
        </p>
      )}
    </>
  );
}
