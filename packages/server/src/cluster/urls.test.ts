import { expect, test } from "vitest";
import { formatInitialCluster, parseInitialCluster, parsePeerUrls, parseUrls, sameUrls } from "./urls.ts";

test("a list of URLs is trimmed and sorted by bytes, with the scheme in lower case", () => {
  expect(parseUrls(["http://b:2", " https://a:1 ", "HTTP://a:1"])).toEqual([
    "http://a:1",
    "http://b:2",
    "https://a:1",
  ]);
  expect(parseUrls(["http://:2379", "http://[::1]:2"])).toEqual(["http://:2379", "http://[::1]:2"]);
});

test.each([
  [[], "no valid URLs given"],
  [[""], "URL scheme must be http or https: "],
  [["unix://foo"], "URL scheme must be http or https: unix://foo"],
  [["http://127.0.0.1"], 'URL address does not have the form "host:port": http://127.0.0.1'],
  [["http://::1:80"], 'URL address does not have the form "host:port": http://::1:80'],
  [["http://127.0.0.1:2379/"], "URL must not contain a path: http://127.0.0.1:2379/"],
])("the list %j is rejected with etcd's text", (urls, message) => {
  expect(() => parseUrls(urls)).toThrow(message);
});

test.each(["http://10.0.0.256:2380", "http://:2380", "http://a:65536", "http://a b:1"])(
  "rejects %s as a peer URL",
  (url) => {
    expect(() => parsePeerUrls(["http://a:1", url])).toThrow(`URL does not name a host and a port: ${url}`);
    expect(() => parseInitialCluster(`a=${url}`)).toThrow(url);
  },
);

test("an initial cluster is parsed and formatted", () => {
  const cluster = parseInitialCluster("b=http://b:1, a=http://a:2,,a=http://a:1");

  expect([...cluster]).toEqual([
    ["b", ["http://b:1"]],
    ["a", ["http://a:1", "http://a:2"]],
  ]);
  expect(formatInitialCluster(cluster)).toBe("a=http://a:1,a=http://a:2,b=http://b:1");
});

test("an item without a URL is rejected", () => {
  expect(() => parseInitialCluster("garbage")).toThrow("URL scheme must be http or https: ");
});

test("compares URL sets regardless of order, and distinguishes localhost from its address", async () => {
  expect(await sameUrls(["http://a:1", "http://b:1"], ["http://b:1", "http://a:1"])).toBe(true);
  expect(await sameUrls(["http://localhost:1"], ["http://127.0.0.1:1"])).toBe(false);
  expect(await sameUrls(["http://127.0.0.1:1"], ["http://127.0.0.1:1", "http://127.0.0.1:2"])).toBe(false);
});

const bothFamilies = (): Promise<{ address: string }[]> =>
  Promise.resolve([{ address: "2001:db8::1" }, { address: "10.0.0.1" }]);

test.each([
  ["http://10.0.0.1:2380", true],
  ["http://[2001:db8::1]:2380", true],
  ["http://10.0.0.2:2380", false],
  ["http://10.0.0.1:2381", false],
  ["https://10.0.0.1:2380", false],
])("a host name matches each of its addresses, in either family: %s", async (url, isThere) => {
  expect(await sameUrls(["http://infra0:2380"], [url], bothFamilies)).toBe(isThere);
});

test("an unparsable URL equals itself", async () => {
  expect(await sameUrls(["http://10.0.0.256:1"], ["http://10.0.0.256:1"])).toBe(true);
  expect(await sameUrls(["http://10.0.0.256:1"], ["http://10.0.0.255:1"])).toBe(false);
});
