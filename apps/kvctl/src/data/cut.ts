// `data cut` truncates a corrupt WAL. A member must never forget entries that it acknowledged to its peers,
// so this is allowed only if no other members remain.

import { truncateLog, nodeFileSystem, readAfterCorruption, WalError } from "@kv/wal";
import { lockDirectory } from "@kv/wal/internal";
import type { TruncateResult, FramePosition } from "@kv/wal";
import { argumentError, KvctlError } from "../errors/kvctl-error.ts";
import type { Call } from "../cli/command.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import type { Printer } from "../io/print.ts";
import { lineOf, formatPosition } from "./entry-text.ts";
import { LineBuffer } from "./line-buffer.ts";
import { findMember } from "./locate.ts";
import { readMember } from "./read-member.ts";
import type { MemberData } from "./read-member.ts";
import { isWrittenByEtcd3, otherMembersAfter } from "./after-corruption.ts";

export async function cutDirectory({ words, flags, printer }: Call): Promise<ExitCode> {
  const [directory = ""] = words;
  printer.outliveReader();
  const place = await findMember(directory, flags.text("wal-dir") ?? "");
  const lock = await lockDirectory(place.wal, nodeFileSystem).catch((cause: unknown) => {
    if (!(cause instanceof WalError)) throw cause;
    const reason = cause.code === "E_LOCKED" ? "in use by a running server; stop it first" : cause.message;
    throw new KvctlError("E_FILE", `Error:  ${directory}: ${reason}`, { cause });
  });
  try {
    const data = await readMember(place);
    const at = cutPosition(data, flags.text("at"));
    await checkSafeToCut(data, at, flags.has("alone"));
    const { kept } = await cutAt(data, at, printer);
    const after = await readMember(place);
    if (after.log.error !== null) throw new KvctlError("E_FILE", `Error:  ${after.log.error.message}`);
    printer.line(`cut: the WAL is valid up to entry ${after.log.lastIndex}; the removed data is saved in`);
    for (const name of kept) printer.line(`  ${place.wal}/${name}`);
    if (othersOf(data).length > 0) printer.line("start the member once with --force-new-cluster");
    return ExitCode.Success;
  } finally {
    await lock.release();
  }
}

/** Resolves the `--at` value. Throws if the WAL is valid or the position is not. */
function cutPosition({ log, place }: MemberData, text: string | undefined): FramePosition {
  if (log.error === null) throw argumentError(`${place.directory}: the WAL is valid; nothing to cut`);
  const corruption =
    log.error.at === null ? "" : `; the corruption begins at ${formatPosition(log.error.at)}`;
  const [, name = "", offset = ""] = /^(.+):(\d+)$/.exec(text ?? "") ?? [];
  if (name === "") throw argumentError(`--at SEGMENT:OFFSET required${corruption}`);
  const segment = log.segments.find(
    (one) => one.name === name || formatPosition({ segment: one.name, offset: 0 }) === `${name}:0`,
  );
  if (segment === undefined)
    throw argumentError(`no segment ${name} at or before the corruption${corruption}`);
  return { segment: segment.name, offset: Number(offset) };
}

async function checkSafeToCut(data: MemberData, at: FramePosition, isAlone: boolean): Promise<void> {
  const { place } = data;
  if (isWrittenByEtcd3(data)) {
    const reason =
      "cannot cut the WAL of etcd 3, because its v3 database would be ahead of the WAL. Restore an etcd snapshot instead. Snapshots omit v2 keys; save them with kvctl export --data-dir";
    throw new KvctlError("E_FILE", `Error:  ${place.directory}: ${reason}`);
  }
  const others = [...othersOf(data), ...(await otherMembersAfter(data, data.log.error?.at ?? at))];
  if (isAlone || (others.length === 0 && data.state.voters.length > 0)) return;
  const who =
    others.length === 0
      ? "cannot determine the cluster's members"
      : `the cluster has other members: ${others.join(", ")}`;
  const hint =
    "remove this member, move its data directory aside and add it again if the others have quorum; use --alone only if all other members are permanently lost";
  throw new KvctlError("E_FILE", `Error:  ${place.directory}: ${who}: ${hint} (${formatPosition(at)})`);
}

/**
 * Returns the other members' names, or IDs if unnamed. If the WAL's metadata is lost, a sole member is its
 * owner.
 */
function othersOf({ state, log }: MemberData): readonly string[] {
  const [first] = state.members;
  const self = log.metadata?.nodeId ?? (state.members.length === 1 ? first?.id : undefined);
  const others = state.members.filter(({ id }) => id !== self);
  return others.map(({ id, name }) => (name === "" ? id : name));
}

/** Truncates the WAL. Lists the discarded entries once the position has been validated. */
async function cutAt(
  { place, base }: MemberData,
  at: FramePosition,
  printer: Printer,
): Promise<TruncateResult> {
  const snapshot = base ?? { index: 0, term: 0 };
  const onChecked = async (): Promise<void> => {
    const lines = new LineBuffer(printer);
    lines.add("discarded entries (as far as they are readable):");
    for await (const { entry, at: found } of readAfterCorruption(place.wal, at, nodeFileSystem)) {
      if (entry.index > snapshot.index) lines.add(lineOf(entry, found));
    }
    lines.end();
  };
  try {
    return await truncateLog(place.wal, { at, snapshot, fileSystem: nodeFileSystem, onChecked });
  } catch (cause) {
    if (!(cause instanceof WalError)) throw cause;
    const outcome = cause.code === "E_FAILED" ? "" : "; nothing was changed";
    throw new KvctlError("E_FILE", `Error:  ${cause.message}${outcome}`, { cause });
  }
}
