import { expect, test } from "vitest";
import { clientIdentity, setVerifiedUser } from "./client-identity.ts";

const requestOn = (socket: { remoteAddress: string }) => ({
  socket,
  remote: { address: socket.remoteAddress },
});

test("a request and its connection belong to their address until a user is verified", () => {
  const socket = { remoteAddress: "10.0.0.1" };
  const request = requestOn(socket);
  expect([request, socket].map(clientIdentity)).toEqual(["10.0.0.1", "10.0.0.1"]);

  setVerifiedUser(request, "alice");

  expect([request, socket].map(clientIdentity)).toEqual(["user:alice", "user:alice"]);
});

test("a request does not inherit the user of an earlier request on a proxy's connection", () => {
  const socket = { remoteAddress: "10.0.0.1" };
  setVerifiedUser(requestOn(socket), "alice");

  expect(clientIdentity(requestOn(socket))).toBe("10.0.0.1");
});

test("a user that is named like an address is another client", () => {
  const request = requestOn({ remoteAddress: "10.0.0.1" });
  setVerifiedUser(request, "10.0.0.1");

  expect(clientIdentity(request)).not.toBe("10.0.0.1");
});

test("callers inside the process share one identity", () => {
  expect([null, undefined, { signal: AbortSignal.abort() }].map(clientIdentity)).toEqual(["", "", ""]);
});
