// Runs kvctl in the test's process and captures its output.

import type { Confirm } from "../../src/cli/command.ts";
import { Printer } from "../../src/io/print.ts";
import { runProgram } from "../../src/program.ts";
import type { Client } from "@kv/client";
import { bytesToText } from "@kv/shared/byte-strings";
import { entryOf } from "../../src/dump/export-subtree.ts";
import type { Entry } from "../../src/dump/format.ts";
import { V2_READ } from "../../src/tree/read-tree.ts";
import { walk } from "../../src/tree/walk.ts";

/** Runs a command line, with timeouts that suffice on a loaded machine. */
export async function kvctl(
  argv: readonly string[],
  environment: Readonly<Record<string, string>> = {},
  confirm: Confirm | null = null,
): Promise<{ exitCode: number; stdout: string; stderr: string }> {
  const output = { stdout: "", stderr: "" };
  const printer = new Printer({
    stdout: {
      write: (text) => void (output.stdout += text.toWellFormed()),
      writeBytes: (bytes) => void (output.stdout += bytesToText(bytes)),
    },
    stderr: { write: (text) => void (output.stderr += text) },
  });
  const words = ["--timeout=1m", "--total-timeout=0", ...argv];
  const exitCode = await runProgram(words, { printer, confirm: () => confirm, environment });
  return { exitCode, ...output };
}

/** Returns a subtree as the v2 API shows it. */
export async function readSubtree(client: Client, key: string): Promise<Entry[]> {
  const { node: root } = await client.keys.get(key, { ...V2_READ, recursive: true, sorted: true });
  return Array.from(walk(root), (node) => entryOf(node, root.key.length));
}
