// Plans a rollback: the writes that return a subtree to a past state, except for the keys of running programs.

import type { Node } from "@kv/client";
import { isQueueItem } from "@kv/server/internal/history";
import { homeOf } from "@kv/store/internal";
import { expires, planChanges } from "../apply/plan.ts";
import type { Change } from "../apply/plan.ts";
import type { Goal } from "../apply/reconcile.ts";
import type { Call } from "../cli/command.ts";
import type { Entry } from "../dump/format.ts";
import { failure } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { isHidden, isWithin, parentsOf } from "../tree/key-path.ts";
import { VERSION_KEY } from "../tree/version-key.ts";
import { planWithMoves } from "./moves.ts";
import { wasExpiring } from "./past.ts";
import type { PastState } from "./past.ts";
import { inOrderWarning, placementOf, queueWarning } from "./restore.ts";
import type { Probe } from "./restore.ts";

/** Returns the goal of a rollback. Its plan prints each warning once. */
export function rollbackGoal(
  call: Call,
  past: PastState & { readonly root: string; readonly entries: readonly Entry[] },
  probe: Probe,
  queuesCommand: string,
): Goal {
  const { root } = past;
  const { hasMoves = false } = probe;
  const values = new Map(past.entries.map(({ key, value }) => [root + key, value]));
  const pastFiles = [...past.nodes].filter(([, { value }]) => value !== null);
  const files = new Set(pastFiles.map(([key]) => root + key));
  const leased = new Set(pastFiles.flatMap(([key, version]) => (version.expires ? homeOf(root + key) : [])));
  const directories = new Map([...past.nodes].filter(([, { value }]) => value === null));
  const keeps = (node: Node): boolean =>
    expires(node) ||
    !isWithin(node.key, root) ||
    wasExpiring(hasMoves ? directories : past.nodes, node.key.slice(root.length)) ||
    (hasMoves && !node.dir && leased.has(homeOf(node.key)));
  const { directory, only } = placementOf(root, values, probe, hasMoves && files.has(root));
  const includesQueues = call.flags.has("queues");
  const warned = new Set<string | null>();
  const warn = (text: string | null): void => {
    if (text !== null && !warned.has(text)) call.printer.warn(text);
    warned.add(text);
  };

  const plan = (live: ReadonlyMap<string, Node>, placed: ReadonlyMap<string, string | null>): Change[] => {
    const wanted = new Map<string, Entry>();
    const items: string[] = [];
    for (const [key, value] of placed) {
      const absolute = directory + key;
      if (key === "" || key === VERSION_KEY) continue;
      if (expires(live.get(key)))
        warn(`${onOneLine(absolute)} is not restored, because it now has a TTL or lease`);
      if ([...parentsOf(key), key].some((path) => expires(live.get(path)))) continue;
      if (includesQueues || !isQueueItem(absolute)) wanted.set(key, { key, value, ttl: null });
      else if (live.get(key)?.value !== value) items.push(absolute);
    }
    const kept = new Set<string>();
    for (const [key, node] of live) {
      if (keeps(node)) kept.add(key);
      else if (!includesQueues && isQueueItem(node.key)) {
        kept.add(key);
        if (!values.has(node.key)) items.push(node.key);
      }
    }
    const changes = planChanges(live, wanted, {
      prune: true,
      prunesEmpty: true,
      prunesHidden: past.hasHidden,
      keeps: (key) => kept.has(key),
    });
    if (items.length > 0) warn(queueWarning(items, queuesCommand));
    warn(inOrderWarning(changes, directory));
    return changes;
  };
  const placed = new Map(Array.from(values, ([key, value]) => [key.slice(directory.length), value]));
  return {
    directory,
    only,
    listsHidden: past.hasHidden,
    hiddenKeys: [...placed.keys()].filter((key) => isHidden(key) && key !== VERSION_KEY),
    plan: (live) => {
      if (past.nodes.size === 0 && live.size === 0)
        throw failure(`${onOneLine(root)} did not exist at index ${past.index}, and has no keys now`);
      return hasMoves ? planWithMoves(live, placed, { directory, keeps, files }, plan) : plan(live, placed);
    },
    // Readers of a deleted directory cannot see a mixture of old and new values.
    allowsSteps: (live) => [...live.values()].every((node) => node.dir || expires(node)),
  };
}
