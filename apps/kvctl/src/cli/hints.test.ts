import { ClientError } from "@kv/client";
import { expect, test } from "vitest";
import { argumentError, KvctlError } from "../errors/kvctl-error.ts";
import { hintFor } from "./hints.ts";
import type { ConnectionContext } from "./hints.ts";

const REFUSED = new ClientError("E_UNREACHABLE", "connect ECONNREFUSED");
const NOTHING: ConnectionContext = {
  hasSynced: false,
  hasDefaultEndpoints: false,
  hasCa: false,
  hasCertificate: false,
  hasProxy: false,
};
const LATE = new DOMException("…", "TimeoutError");

test.each<[string, unknown, Partial<ConnectionContext>, RegExp | null]>([
  ["no endpoint is specified", REFUSED, { hasDefaultEndpoints: true }, /^No endpoint was specified/],
  [
    "no endpoint is specified and the error is wrapped",
    new KvctlError("E_COMMAND", "…", { cause: REFUSED }),
    { hasDefaultEndpoints: true },
    /^No endpoint was specified/,
  ],
  [
    "members advertise unreachable URLs",
    REFUSED,
    { hasSynced: true, hasDefaultEndpoints: true },
    /advertise/,
  ],
  [
    "an advertised host is not in the certificate's SANs",
    new ClientError("E_TLS", "Hostname/IP does not match certificate's altnames"),
    { hasSynced: true },
    /advertise/,
  ],
  ["the user specified the endpoints", REFUSED, {}, null],
  ["the total timeout expires", LATE, {}, /--total-timeout/],
  [
    "the CA is untrusted",
    new ClientError("E_TLS", "self-signed certificate"),
    { hasDefaultEndpoints: true },
    /set --ca-file/,
  ],
  [
    "the configured CA does not match",
    new ClientError("E_TLS", "self-signed certificate"),
    { hasCa: true },
    null,
  ],
  [
    "an HTTP proxy responds",
    new ClientError("E_BAD_RESPONSE", "http://a answered status 403"),
    { hasProxy: true },
    /NO_PROXY/,
  ],
  [
    "the endpoint is a peer port or a v3-only etcd",
    new ClientError(
      "E_BAD_RESPONSE",
      "http://a answered status 404 without an etcd error: 404 page not found",
    ),
    { hasProxy: true },
    /2379.*--enable-v2.*--gateway/,
  ],
  [
    "a read-only proxy rejects a write",
    new ClientError("E_BAD_RESPONSE", "http://a answered status 501 without an etcd error"),
    {},
    /--proxy readonly/,
  ],

  [
    "a server closes the connection of a client with a certificate",
    new ClientError("E_CONNECTION", "socket hang up", {
      attempts: [
        { endpoint: "https://10.0.0.1:2379", code: "E_CONNECTION", message: "socket hang up", status: null },
      ],
    }),
    { hasCertificate: true, hasSynced: true },
    /--cert-file/,
  ],
  [
    "a server closes a connection without TLS, and there is a certificate",
    new ClientError("E_CONNECTION", "socket hang up", {
      attempts: [
        { endpoint: "http://10.0.0.1:2379", code: "E_CONNECTION", message: "socket hang up", status: null },
      ],
    }),
    { hasCertificate: true },
    /need https:/,
  ],
  ["a server sends an invalid response", new ClientError("E_BAD_RESPONSE", "…"), {}, null],
  ["a certificate has expired", new ClientError("E_TLS", "certificate has expired"), {}, null],
  ["a key is missing", argumentError("key required"), { hasDefaultEndpoints: true }, null],
])("chooses the hint when %s", (_what, error, search, hint) => {
  const found = hintFor(error, { ...NOTHING, ...search });

  if (hint === null) expect(found).toBeNull();
  else expect(found).toMatch(hint);
});
