import { runInNewContext } from "node:vm";
import { describe, expect, test } from "vitest";
import { connectionError } from "./transport.ts";

function failure(fields: { code: string; syscall?: string }): Error {
  return Object.assign(new Error("failed"), fields);
}

describe("connectionError", () => {
  test.each([
    ["a refused connection", failure({ code: "ECONNREFUSED", syscall: "connect" }), "E_UNREACHABLE", false],
    [
      "a connection that timed out",
      failure({ code: "ETIMEDOUT", syscall: "connect" }),
      "E_UNREACHABLE",
      false,
    ],
    ["an unknown name", failure({ code: "ENOTFOUND", syscall: "getaddrinfo" }), "E_UNREACHABLE", false],
    ["a certificate we do not trust", failure({ code: "DEPTH_ZERO_SELF_SIGNED_CERT" }), "E_TLS", false],
    ["a certificate for clients only", failure({ code: "INVALID_PURPOSE" }), "E_TLS", false],
    [
      "a certificate they do not trust",
      failure({ code: "ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED" }),
      "E_TLS",
      true,
    ],
    [
      "a timeout of an open connection",
      failure({ code: "ETIMEDOUT", syscall: "read" }),
      "E_CONNECTION",
      true,
    ],
    ["a reset", failure({ code: "ECONNRESET" }), "E_CONNECTION", true],
    ["anything else", "thrown text", "E_CONNECTION", true],
  ])("classifies %s", (_name, cause, code, outcomeUnknown) => {
    expect(connectionError(cause)).toMatchObject({ code, outcomeUnknown });
  });

  test("reports E_UNREACHABLE if every address of a host refuses the connection", () => {
    const refused = failure({ code: "ECONNREFUSED", syscall: "connect" });

    expect(connectionError(new AggregateError([refused, refused]))).toMatchObject({
      code: "E_UNREACHABLE",
      message: "failed",
    });
  });

  test.each([
    [
      "write EPROTO 40:error:0A00010B:SSL routines:f:wrong version number:../a.c:78:\n",
      /does not speak TLS.*http:\/\//,
    ],
    [
      "write EPROTO 40:error:0A000412:SSL routines:f:ssl/tls alert bad certificate:../a.c:9:",
      /^ssl\/tls alert bad certificate$/,
    ],
  ])("reports why a handshake failed, without OpenSSL source paths", (message, expected) => {
    const cause = Object.assign(new Error(message), { code: "EPROTO", syscall: "write" });

    expect(connectionError(cause).message).toMatch(expected);
  });
});

// Under Jest, errors from Node.js core modules come from another realm.
test("classifies errors from another realm", () => {
  const refused = 'Object.assign(new Error("refused"), { syscall: "connect" })';

  for (const source of [refused, `new AggregateError([${refused}])`])
    expect(connectionError(runInNewContext(source))).toMatchObject({ code: "E_UNREACHABLE" });
});
