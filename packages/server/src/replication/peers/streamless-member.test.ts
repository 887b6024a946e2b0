// A member that was down while this one was added responds to its requests, but opens no stream to it.

import { createServer as createHttpServer } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { expect, test } from "vitest";
import { MessageType } from "@kv/raft";
import { decodeMessage } from "@kv/raft/codec";
import { createServer } from "../../server.ts";
import {
  memberConfig,
  ManualClock,
  rememberingLogger,
  StoppableDisk,
  temporaryDirectory,
  advanceUntil,
} from "../../../test/support/server.ts";

test("falls back to plain votes after a long election if a kv peer opens no stream", async () => {
  const received: MessageType[] = [];
  const other = createHttpServer((request, response) => {
    const isPost = request.url === "/raft";
    response.setHeader("X-Kv-Raft", "4");
    response.setHeader("X-Etcd-Cluster-ID", request.headers["x-etcd-cluster-id"] ?? "");
    void buffer(request).then((body) => {
      if (isPost) received.push(decodeMessage(body).type);
      response.writeHead(isPost ? 204 : 404).end();
    });
  });
  await new Promise<void>((resolve) => other.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(other.address() as AddressInfo).port}`;
  await using directory = await temporaryDirectory();
  const [clock, lines] = [new ManualClock(), new Array<string>()];
  const server = await createServer(
    memberConfig(directory.path, { initialCluster: `main=http://127.0.0.1:1,b=${url}` }),
    { clock, logger: rememberingLogger(lines) },
  );
  const disk = new StoppableDisk();
  await advanceUntil({ clock, disk }, () => lines.some((line) => line.includes("prevote-enabled")));
  received.length = 0;

  await advanceUntil({ clock, disk }, () => received.includes(MessageType.Vote));

  expect(received).not.toContain(MessageType.PreVote);
  await server.close();
  other.closeAllConnections();
  other.close();
});
