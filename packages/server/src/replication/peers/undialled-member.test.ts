// A member behind a one-way firewall dials its peers and sends by POST. Its pre-votes and pre-vote responses
// are lost, because they travel only on streams that the recipient opens.

import { createServer as createHttpServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { Message, MessageType, NONE } from "@kv/raft";
import { decodeMessage, encodeMessage } from "@kv/raft/codec";
import { isStream, type StreamBody } from "../../../../http/src/engine/response-body.ts";
import { fakeRequest } from "../../../test/support/http/fake-request.ts";
import { createServer } from "../../server.ts";
import {
  memberConfig,
  ManualClock,
  rememberingLogger,
  StoppableDisk,
  temporaryDirectory,
  advanceUntil,
} from "../../../test/support/server.ts";

const LENGTH_BYTES = 8;

/** Decodes the length-prefixed messages of a message stream. */
async function* messagesIn(stream: StreamBody): AsyncGenerator<Message> {
  let bytes: Buffer = Buffer.alloc(0);
  for await (const chunk of stream) {
    bytes = Buffer.concat([bytes, Buffer.from(chunk)]);
    while (bytes.length >= LENGTH_BYTES) {
      const end = LENGTH_BYTES + Number(bytes.readBigUInt64BE());
      if (bytes.length < end) break;
      yield decodeMessage(bytes.subarray(LENGTH_BYTES, end));
      bytes = bytes.subarray(end);
    }
  }
}

test("elects a leader with the vote of a lagging member that cannot be dialled", async () => {
  // Only the first-contact query passes, which a member no longer sends once it has run.
  let report = "";
  const firewall = createHttpServer((request, response) => {
    if (request.url === "/kv/members" && report !== "") response.end(report);
    else request.socket.destroy();
  });
  await new Promise<void>((resolve) => firewall.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(firewall.address() as AddressInfo).port}`;
  await using directory = await temporaryDirectory();
  const [clock, disk, lines] = [new ManualClock(), new StoppableDisk(), new Array<string>()];
  const server = await createServer(
    memberConfig(directory.path, { initialCluster: `main=http://127.0.0.1:1,b=${url}` }),
    { clock, fileSystem: disk.fileSystem, logger: rememberingLogger(lines) },
  );
  report = JSON.stringify({ clusterId: server.clusterId, members: server.members() });
  const b = server.members().find(({ id }) => id !== server.id)?.id ?? NONE;
  const headers = {
    "x-etcd-cluster-id": server.clusterId,
    "x-kv-raft": "4",
    "x-raft-to": server.id,
    "x-server-from": b,
    "x-server-version": server.version,
  };
  const post = async (type: MessageType, term: number): Promise<void> => {
    const message = new Message(type, server.id, b, term);
    message.index = 1; // the server has two entries
    message.logTerm = 1;
    await server.peerHandler({
      ...fakeRequest("POST", "/raft", { headers }),
      body: () => encodeMessage(message),
    });
  };
  const received: MessageType[] = [];
  const takePart = async (stream: StreamBody): Promise<void> => {
    for await (const { type, term } of messagesIn(stream)) {
      if (type !== MessageType.PreVote && type !== MessageType.Vote) continue;
      received.push(type);
      // The peer cannot respond to a pre-vote, so it campaigns itself.
      await post(type === MessageType.Vote ? MessageType.VoteResp : MessageType.Vote, term);
    }
  };
  const leaving = new AbortController();
  const dial = fakeRequest("GET", `/raft/stream/message/${b}`, { headers, signal: leaving.signal });
  const { body } = await server.peerHandler(dial);
  if (!isStream(body)) throw new Error("the stream was refused");
  // The clock is paused, so no election starts before this.
  while (!lines.some((line) => line.includes("prevote-enabled"))) await disk.idle();
  const part = takePart(body);

  await advanceUntil({ clock, disk }, () => server.leader === server.id);

  expect(received[0]).toBe(MessageType.PreVote);
  expect(received.at(-1)).toBe(MessageType.Vote);
  leaving.abort();
  await part;
  await server.close();
  firewall.close();
});
