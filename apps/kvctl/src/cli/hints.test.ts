import { ClientError } from "@kv/client";
import { expect, test } from "vitest";
import { argumentError, KvctlError } from "./errors.ts";
import { hintOn } from "./hints.ts";
import type { Search } from "./hints.ts";

const REFUSED = new ClientError("E_UNREACHABLE", "connect ECONNREFUSED");
const NOTHING: Search = {
  hasSynced: false,
  hasDefaultEndpoints: false,
  hasAuthority: false,
  hasCertificate: false,
  hasProxy: false,
};
const LATE = new DOMException("…", "TimeoutError");

test.each<[string, unknown, Partial<Search>, RegExp | null]>([
  ["no endpoint was named", REFUSED, { hasDefaultEndpoints: true }, /^No endpoint was named/],
  [
    "the same, in the words of a command",
    new KvctlError("E_COMMAND", "…", { cause: REFUSED }),
    { hasDefaultEndpoints: true },
    /^No endpoint was named/,
  ],
  [
    "members advertise what nobody reaches",
    REFUSED,
    { hasSynced: true, hasDefaultEndpoints: true },
    /advertise/,
  ],
  [
    "members advertise what their certificates do not name",
    new ClientError("E_TLS", "Hostname/IP does not match certificate's altnames"),
    { hasSynced: true },
    /advertise/,
  ],
  ["the endpoints are the user's own", REFUSED, {}, null],
  ["the time is over", LATE, {}, /--total-timeout/],
  [
    "nobody knows the authority",
    new ClientError("E_TLS", "self-signed certificate"),
    { hasDefaultEndpoints: true },
    /^--ca-file/,
  ],
  [
    "the authority is another one",
    new ClientError("E_TLS", "self-signed certificate"),
    { hasAuthority: true },
    null,
  ],
  [
    "a proxy has answered",
    new ClientError("E_BAD_RESPONSE", "http://a answered status 403"),
    { hasProxy: true },
    /NO_PROXY/,
  ],
  [
    "it was the port for other members, or etcd serves the v3 API alone",
    new ClientError(
      "E_BAD_RESPONSE",
      "http://a answered status 404 without an etcd error: 404 page not found",
    ),
    { hasProxy: true },
    /2379.*--enable-v2.*--gateway/,
  ],
  [
    "a proxy takes no writes",
    new ClientError("E_BAD_RESPONSE", "http://a answered status 501 without an etcd error"),
    {},
    /--proxy readonly/,
  ],
  [
    "a server closes the connection of who has a certificate",
    new ClientError("E_CONNECTION", "socket hang up"),
    { hasCertificate: true, hasSynced: true },
    /refuses the certificate/,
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
  ["a server gives a strange answer", new ClientError("E_BAD_RESPONSE", "…"), {}, null],
  ["a certificate is over", new ClientError("E_TLS", "certificate has expired"), {}, null],
  ["a key is missing", argumentError("key required"), { hasDefaultEndpoints: true }, null],
])("when %s", (_what, error, search, hint) => {
  const found = hintOn(error, { ...NOTHING, ...search });

  if (hint === null) expect(found).toBeNull();
  else expect(found).toMatch(hint);
});
