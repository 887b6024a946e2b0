// A member that was away while this one was added answers its requests, but does not connect to it.

import { createServer as createHttpServer } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { expect, test } from "vitest";
import { MessageType } from "@kv/raft";
import { decodeMessage } from "@kv/raft/codec";
import { createServer } from "../server.ts";
import {
  loneConfig,
  ManualClock,
  rememberingLogger,
  StoppableDisk,
  temporaryDirectory,
  turnUntil,
} from "../server.test.support.ts";

test("a member of kv that opens no stream is asked for its vote all the same, once nobody has led for long", async () => {
  const asked: MessageType[] = [];
  const other = createHttpServer((request, response) => {
    const isPost = request.url === "/raft";
    response.setHeader("X-Kv-Raft", "1");
    response.setHeader("X-Etcd-Cluster-ID", request.headers["x-etcd-cluster-id"] ?? "");
    void buffer(request).then((body) => {
      if (isPost) asked.push(decodeMessage(body).type);
      response.writeHead(isPost ? 204 : 404).end();
    });
  });
  await new Promise<void>((resolve) => other.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(other.address() as AddressInfo).port}`;
  await using directory = await temporaryDirectory();
  const [clock, lines] = [new ManualClock(), new Array<string>()];
  const server = await createServer(
    loneConfig(directory.path, { initialCluster: `lone=http://127.0.0.1:1,b=${url}` }),
    { clock, logger: rememberingLogger(lines) },
  );
  const disk = new StoppableDisk();
  await turnUntil({ clock, disk }, () => lines.some((line) => line.includes("all members are kv")));
  asked.length = 0;

  await turnUntil({ clock, disk }, () => asked.includes(MessageType.Vote));

  expect(asked).not.toContain(MessageType.PreVote);
  await server.close();
  other.closeAllConnections();
  other.close();
});
