// Runs the README's example as three processes, and kills them with SIGKILL during writes.

import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { freePort } from "../../../testing/support/free-port.mjs";

const README = readFileSync(new URL("../README.md", import.meta.url), "utf8");
const [MACHINE = "", SERVER = ""] = [...README.matchAll(/```js\n([^]*?)```/g)].map(([, code]) => code);
const IDS = ["a", "b", "c"] as const;
const POLL = { timeout: 90_000 };

test("the example has at most 30 lines besides its state machine", () => {
  expect(SERVER).toContain("startReplica");
  expect(SERVER.split("\n").length).toBeLessThanOrEqual(30);
});

test("the example applies each retried write once while members are killed", async () => {
  const cwd = mkdtempSync(join(tmpdir(), "kv-replica-readme-"));
  const source = new URL("../src/index.ts", import.meta.url).href;
  let server = SERVER.replace("@kv/replica", source);
  for (const port of ["7101", "7102", "7103"]) server = server.replace(`:${port}"`, `:${await freePort()}"`);
  writeFileSync(join(cwd, "counter.mjs"), MACHINE.replace("@kv/replica", source));
  writeFileSync(join(cwd, "server.mjs"), server);
  const ports = { a: await freePort(), b: await freePort(), c: await freePort() };
  const children = new Map<string, ChildProcess>();

  const start = async (id: keyof typeof ports): Promise<void> => {
    const args = ["--conditions=@kv/source", "server.mjs", id, String(ports[id])];
    const child = spawn(process.execPath, args, { cwd, stdio: ["ignore", "pipe", "pipe"] });
    children.set(id, child);
    let errors = "";
    child.stderr.on("data", (data) => (errors += String(data)));
    await Promise.race([once(child.stdout, "data"), once(child, "close")]);
    expect(child.exitCode, errors).toBeNull();
  };
  const kill = async (id: string): Promise<void> => {
    const child = children.get(id);
    if (child?.kill("SIGKILL") === true) await once(child, "close");
  };
  onTestFinished(async () => {
    await Promise.all(IDS.map(kill));
    rmSync(cwd, { recursive: true });
  });

  // Sends a request to one member after another until it succeeds, as a client would.
  let next = 0;
  const send = async (init: RequestInit): Promise<number> => {
    let result = Number.NaN;
    const attempt = async (): Promise<number> => {
      const response = await fetch(`http://127.0.0.1:${ports[IDS[next++ % 3]!]}`, init);
      return (result = Number(await response.text()));
    };
    await expect.poll(attempt, POLL).toBeGreaterThan(0);
    return result;
  };
  const results: number[] = [];
  const add = (key: string): Promise<number> =>
    send({ method: "POST", body: "1", headers: { "idempotency-key": key } });

  await Promise.all(IDS.map(start));
  const first = await add("first");
  for (const victims of [["a"], IDS] as const) {
    const writes = Array.from({ length: 30 }, (_, i) => add(`${victims.length}/${i}`));
    await Promise.race(writes);
    await Promise.all(victims.map(kill));
    await Promise.all(victims.map(start));
    results.push(...(await Promise.all(writes)));
  }

  expect(results.toSorted((x, y) => x - y)).toEqual(Array.from({ length: 60 }, (_, i) => i + 2));
  expect([first, await add("first"), await send({})]).toEqual([1, 1, 61]);
});
