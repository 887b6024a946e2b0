import { rootCertificates } from "node:tls";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { Endpoints, parseEndpoint } from "./endpoints.ts";
import { Client } from "../client.ts";
import { ClientError } from "../errors.ts";

const GIVEN = { order: "given", random: () => 0 } as const;

describe("parseEndpoint", () => {
  test.each([
    ["http://127.0.0.1:2379", "http://127.0.0.1:2379"],
    ["http://127.0.0.1:2379/", "http://127.0.0.1:2379"],
    ["127.0.0.1:2379", "http://127.0.0.1:2379"],
    ["localhost:4001", "http://localhost:4001"],
    ["https://etcd.example:2379", "https://etcd.example:2379"],
    ["http://[::1]:2379", "http://[::1]:2379"],
  ])("parses %s as %s", (given, endpoint) => {
    expect(parseEndpoint(given)).toBe(endpoint);
  });

  test.each([
    ["ftp://host:1", "endpoint scheme must be http or https, got ftp://host:1"],
    ["http://host:1/path", "endpoint http://host:1 must not have a path or a query"],
    ["http:/host", 'endpoint "http:/host" has a malformed scheme; expected http:// or https://'],
    ["https:host:1", 'endpoint "https:host:1" has a malformed scheme; expected http:// or https://'],
    ["http//host:1", 'endpoint "http//host:1" has a malformed scheme; expected http:// or https://'],
    ["", "endpoint is empty"],
    [" ", "endpoint is empty"],
    ["http://host:notaport", 'endpoint "http://host:notaport" is not a URL'],
    ["http://root:secret@host:x", 'endpoint "http://host:x" is not a URL'],
    ["root:se/c@ret@host:x", 'endpoint "host:x" is not a URL'],
  ])("rejects %j: %s", (given, message) => {
    expect(() => parseEndpoint(given)).toThrow(expect.objectContaining({ code: "E_CONFIG", message }));
  });

  test("rejects a password in an endpoint without echoing it", () => {
    expect(() => parseEndpoint("http://root:secret@host:1")).toThrow(
      expect.objectContaining({ code: "E_CONFIG", message: expect.not.stringContaining("secret") }),
    );
  });
});

describe("Endpoints", () => {
  test("unpins an endpoint that starts closing connections, as during shutdown", () => {
    const endpoints = new Endpoints(["http://a:1", "http://b:1"], GIVEN);
    endpoints.recordResponse("http://a:1", false);

    endpoints.recordResponse("http://a:1", true);
    endpoints.recordResponse("http://a:1", true); // A response to a concurrent request.

    expect(endpoints.inOrder()[0]).toBe("http://b:1");
  });

  test("keeps an endpoint whose proxy always closes connections", () => {
    const endpoints = new Endpoints(["http://a:1", "http://b:1"], GIVEN);

    for (let i = 0; i < 3; i++) endpoints.recordResponse("http://a:1", true);

    expect(endpoints.inOrder()[0]).toBe("http://a:1");
  });

  test("returns the pinned endpoint first, then the others in order", () => {
    const endpoints = new Endpoints(["http://a:1", "http://b:1", "http://c:1"], GIVEN);

    endpoints.pin("http://b:1");

    expect(endpoints.inOrder()).toEqual(["http://b:1", "http://c:1", "http://a:1"]);
  });

  test("advances only if the unpinned endpoint was the pinned one", () => {
    const endpoints = new Endpoints(["http://a:1", "http://b:1"], GIVEN);

    endpoints.unpin("http://b:1");
    expect(endpoints.inOrder()).toEqual(["http://a:1", "http://b:1"]);

    endpoints.unpin("http://a:1");
    expect(endpoints.inOrder()).toEqual(["http://b:1", "http://a:1"]);
  });

  test("keeps the pinned endpoint if the new list contains it", () => {
    const endpoints = new Endpoints(["http://a:1", "http://b:1"], GIVEN);
    endpoints.pin("http://b:1");

    endpoints.replace(["http://c:1", "http://b:1", "http://d:1"]);

    expect(endpoints.inOrder()).toEqual(["http://b:1", "http://d:1", "http://c:1"]);
  });

  test("shuffles with the given random source", () => {
    const endpoints = new Endpoints(["http://a:1", "http://b:1", "http://c:1"], {
      order: "random",
      random: () => 0,
    });

    expect(endpoints.all).toEqual(["http://b:1", "http://c:1", "http://a:1"]);
  });

  test("keeps duplicate endpoints and rejects an empty list", () => {
    expect(new Endpoints(["a:1", "http://a:1/"], GIVEN).inOrder()).toEqual(["http://a:1", "http://a:1"]);
    expect(() => new Endpoints([], GIVEN)).toThrow(expect.objectContaining({ code: "E_NO_ENDPOINTS" }));
  });
});

test("parses any text to a canonical origin or throws a ClientError", async () => {
  const part = fc.constantFrom(
    "http://",
    "https:",
    "//",
    "a",
    ":",
    "@",
    "/",
    "?",
    "#",
    "%",
    "[::1]",
    "2379",
    " ",
    "\n",
    "é",
  );
  const texts = fc.array(fc.oneof({ weight: 9, arbitrary: part }, fc.string()), { maxLength: 6 });
  await fc.assert(
    fc.property(texts, (parts) => {
      try {
        const endpoint = parseEndpoint(parts.join(""));
        expect(parseEndpoint(endpoint)).toBe(endpoint);
      } catch (error) {
        expect(error).toBeInstanceOf(ClientError);
      }
    }),
    { numRuns: 1_000 },
  );
});

describe("a client's endpoint without a scheme", () => {
  const credentials = { username: "root", password: "secret" };
  const tls = { ca: rootCertificates[0]! };
  const given = { endpoints: ["a:1", "http://b:1"], endpointOrder: "given" } as const;

  test.each([
    ["https", { tls, credentials }],
    ["https", { tls, refreshCredentials: () => credentials }],
    ["https", { tls }],
    ["http", { credentials }],
    ["https", { tls: {}, credentials }],
  ])("means %s with the options of row %#", (scheme, options) => {
    expect(new Client({ ...given, ...options }).endpoints).toEqual([`${scheme}://a:1`, "http://b:1"]);
    expect(new Client(options).endpoints).toEqual([`${scheme}://127.0.0.1:2379`]);
  });

  test("means https after setTls, and in the option of one request", async () => {
    const sent: string[] = [];
    await using client = new Client({
      ...given,
      onRequest: ({ endpoint }) => void sent.push(endpoint),
    });

    await client.setTls(tls);
    await expect(client.request("GET", "/version", { endpoint: "127.0.0.1:1" })).rejects.toThrow(ClientError);

    expect([client.endpoints, sent]).toEqual([["https://a:1", "http://b:1"], ["https://127.0.0.1:1"]]);
  });
});
