// An etcd with its v2 API, gateways in front of it, and `kvctl gateway`. What a test starts here ends with it.

import { once } from "node:events";
import { createServer } from "node:http";
import type { IncomingMessage } from "node:http";
import { connect, createServer as createRelay } from "node:net";
import { join } from "node:path";
import process from "node:process";
import { pipeline } from "node:stream";
import { text as textOf } from "node:stream/consumers";
import { afterEach, beforeEach } from "vitest";
import { nextHost } from "./addresses.ts";
import { TestGateway } from "./gateway.ts";
import { initialCluster, newMember } from "./member.ts";
import type { Member } from "./member.ts";
import { isInstalled, outputOf } from "./programs.ts";

export const KVCTL = join(import.meta.dirname, "..", "..", "..", "kvctl", "dist", "main.js");
/** Enough for any machine: how long a request takes is not what these tests are about. */
export const PATIENCE = ["--timeout", "1m", "--total-timeout", "0"];
/** Moves while clients go on: `pnpm --filter kvd run test:gateway`. */
export const isFull = process.env["KV_GATEWAY"] === "full";
/** etcd 3.6 has no v2 API. */
export const hasEtcd =
  isInstalled("etcd", ["--enable-v2=true", "--version"]) && isInstalled("etcdctl", ["version"]);

let stack: AsyncDisposableStack;
beforeEach(() => {
  stack = new AsyncDisposableStack();
});
afterEach(() => stack.disposeAsync());

/** Ends with the test. */
export function used<T extends AsyncDisposable>(resource: T): T {
  return stack.use(resource);
}

export async function etcdWithV2(flags: readonly string[] = []): Promise<Member> {
  const etcd = stack.use(await newMember("old", ["etcd", "--enable-v2=true"]));
  await etcd.start([...initialCluster([etcd]), ...flags]);
  return etcd;
}

export async function newGateway(etcd: Member): Promise<TestGateway> {
  return stack.use(await TestGateway.at([etcd.clientUrl])).start();
}

/** Rejects with what it has printed when it fails. */
export function kvctl(url: string, ...words: readonly string[]): Promise<string> {
  return outputOf(process.execPath, [KVCTL, ...PATIENCE, "--endpoints", url, ...words]);
}

/** The same with its warnings. */
export function allOf(url: string, ...words: readonly string[]): Promise<string> {
  const command = [process.execPath, KVCTL, ...PATIENCE, "--endpoints", url, ...words].join(" ");
  return outputOf("sh", ["-c", `${command} 2>&1`]);
}

export function asRoot(url: string, ...words: readonly string[]): Promise<string> {
  return allOf(url, "-u", "root:pw", ...words);
}

/** All that is listed; seconds pass. */
export async function exported(url: string): Promise<string> {
  return (await kvctl(url, "export")).replaceAll(/"ttl":\d+/g, '"ttl":…');
}

export function v3({ clientUrl }: Member, ...words: readonly string[]): Promise<string> {
  return outputOf("etcdctl", ["--endpoints", clientUrl, ...words], { ETCDCTL_API: "3" });
}

export async function compact(etcd: Member): Promise<void> {
  const { header } = JSON.parse(await v3(etcd, "get", "/a", "--write-out=json"));
  await v3(etcd, "compact", String(header.revision));
}

/** As when its lease is over; false: there is none. */
export async function endHold(etcd: Member): Promise<boolean> {
  return (await v3(etcd, "del", ".kvd/hold")) === "1\n";
}

/** The URL of something that passes requests on to etcd, each of those for keys after `before`. */
export async function inFrontOf(
  { clientUrl }: Member,
  before: (request: IncomingMessage) => Promise<unknown>,
): Promise<string> {
  const host = nextHost();
  const server = createServer((incoming, response) => {
    const isOfKeys = incoming.url?.startsWith("/v2/keys") === true;
    void (isOfKeys ? before(incoming) : Promise.resolve())
      .then(() => textOf(incoming))
      .then((body) =>
        fetch(clientUrl + (incoming.url ?? ""), {
          method: incoming.method ?? "GET",
          headers: {
            "content-type": incoming.headers["content-type"] ?? "",
            ...(incoming.headers.authorization === undefined
              ? {}
              : { authorization: incoming.headers.authorization }),
          },
          body: body === "" ? null : body,
        }),
      )
      .then(async (answer) => {
        response.statusCode = answer.status;
        response.setHeader("X-Etcd-Index", answer.headers.get("x-etcd-index") ?? "");
        response.end(await answer.text());
      });
  }).listen(0, host);
  stack.defer(() => {
    server.closeAllConnections();
    server.close();
  });
  await once(server, "listening");
  const address = server.address();
  return `http://${host}:${typeof address === "object" ? address?.port : 0}`;
}

/** The URL of something that has v2 from `v2Url`, and v3 from etcd. */
export async function withV3Of({ clientUrl }: Member, v2Url: string): Promise<string> {
  const host = nextHost();
  const server = createRelay((socket) => {
    stack.defer(() => void socket.destroy());
    socket.once("data", (first: Buffer) => {
      const { hostname, port } = new URL(first.toString("latin1").startsWith("PRI ") ? clientUrl : v2Url);
      const onward = connect(Number(port), hostname);
      onward.write(first);
      pipeline(socket, onward, socket, () => onward.destroy());
    });
  }).listen(0, host);
  stack.defer(() => void server.close());
  await once(server, "listening");
  const address = server.address();
  return `http://${host}:${typeof address === "object" ? address?.port : 0}`;
}
