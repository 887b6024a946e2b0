// Checks the labels that tell apart no connection, no quorum and an unknown outcome.

import { once } from "node:events";
import { expect, test } from "vitest";
import { freePort } from "../../../../testing/support/free-port.mjs";
import { serve, start } from "../harness/kvctl-process.ts";

const UNAVAILABLE = "client: etcd cluster is unavailable or misconfigured";
const ELECTION = '{"message":"During election"}';
const TIMED_OUT = '{"errorCode":300,"message":"Raft Internal Error","index":0}';

/** Starts a server that fails every request, and responds to the leader probe with `status` and `body`. */
function failing(status: number, body: string): Promise<string> {
  return serve(({ url }, response) => {
    if (url === "/v2/members/leader") response.writeHead(status).end(body);
    else response.writeHead(500).end(TIMED_OUT);
  });
}

async function stderrOf(endpoints: readonly string[], line: string): Promise<string> {
  const child = start("--no-sync", "--timeout", "30s", "--endpoints", endpoints.join(), ...line.split(" "));
  await once(child, "close");
  return child.text.stderr;
}

test.each([
  ["set /a 1", 503, ELECTION, " [no quorum, outcome unknown]"],
  ["get --quorum /a", 503, ELECTION, " [no quorum]"],
  ["set /a 1", 200, "{}", " [outcome unknown]"],
  ["get /a", 503, '{"message":"proxy: zero endpoints currently available"}', ""],
])("labels %s if the leader probe returns %i %s", async (line, status, body, labels) => {
  const url = await failing(status, body);
  expect(await stderrOf([url], line)).toBe(
    `Error:  ${UNAVAILABLE}\nerror #0: ${url} answered status 500: Raft Internal Error${labels}\n\n`,
  );
});

test("one member without a leader does not mean quorum loss", async () => {
  const urls = [await failing(503, ELECTION), await failing(200, "{}")];
  expect(await stderrOf(urls, "get /a")).not.toContain("[");
});

test.each([
  ["set /a 1", /^Error: .*\nerror #0: .* \[no connection\]\n\n$/],
  ["backup --to -", /^client: .*\nerror #0: .*\n\[no connection\]\n$/],
  ["member remove 1", /^[^[]*$/],
])("%s reports a refused connection", async (line, expected) => {
  expect(await stderrOf([`http://127.0.0.1:${await freePort()}`], line)).toMatch(expected);
});
