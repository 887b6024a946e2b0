import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import process from "node:process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { freePort } from "./free-port.mjs";

/** Large enough that random choice alone would produce duplicates. */
const COUNT = 300;

test("never returns a port twice, within or across processes", async () => {
  const program = `
    import { freePort } from ${JSON.stringify(new URL("free-port.mjs", import.meta.url).href)};
    for (let i = 0; i < ${COUNT}; i++) console.log(String(await freePort()));`;
  const ports = [];

  for (let i = 0; i < COUNT; i++) ports.push(await freePort());
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program]);

  expect(new Set([...ports, ...stdout.trim().split("\n").map(Number)]).size).toBe(2 * COUNT);
});

test("returns a port that a server can listen on", async () => {
  const port = await freePort();

  await using server = createServer().listen(port, "127.0.0.1");
  await once(server, "listening");

  expect(server.address()).toMatchObject({ port });
});
