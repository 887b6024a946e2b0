import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { kvctl } from "../../test/support/run-program.ts";

test.each([
  [["rotate-key"], /^$/],
  [["backup"], /^.*member b runs kv 1.2 or older, so its backups will contain the new key.*\n$/],
  [null, /^.*member b is unreachable.*\n$/],
])("auth rotate-key with a member whose features are %j prints %s", async (others, warning) => {
  const members: { id: string; name: string; peerURLs: string[]; clientURLs: string[] }[] = [];
  for (const [name, features] of Object.entries({ a: ["rotate-key"], b: others })) {
    const server = createServer((_request, response) => {
      if (features === null) return response.destroy();
      return response
        .setHeader("Content-Type", "application/json")
        .end(JSON.stringify({ members, level: 2, features }));
    }).listen(0, "127.0.0.1");
    onTestFinished(() => void server.close());
    await once(server, "listening");
    const clientURLs = [`http://127.0.0.1:${(server.address() as AddressInfo).port}`];
    members.push({ id: name, name, peerURLs: [], clientURLs });
  }

  const result = await kvctl(["--no-sync", "--endpoints", members[0]!.clientURLs[0]!, "auth", "rotate-key"]);

  expect(result).toEqual({
    exitCode: 0,
    stdout: expect.stringContaining("Rotated"),
    stderr: expect.stringMatching(warning),
  });
});
