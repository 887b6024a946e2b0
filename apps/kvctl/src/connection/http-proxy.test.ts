import { expect, test } from "vitest";
import { proxyFor } from "./http-proxy.ts";

const PROXY = "http://proxy.test:3128";

function isDirect(endpoint: string, noProxy: string): boolean {
  return proxyFor(endpoint, { HTTP_PROXY: PROXY, HTTPS_PROXY: PROXY, NO_PROXY: noProxy }) === null;
}

test.each([
  ["http://db.test:2379", "", false],
  ["http://db.test:2379", "*", true],
  ["http://db.test:2379", "test", true],
  ["http://db.test:2379", "a.test, DB.test", true],
  ["http://db.test:2379", "a.test db.test", true],
  ["http://1.db.test:2379", "db.test", true],
  ["http://mydb.test:2379", "db.test", false],
  ["http://db.test:2379", ".db.test", false],
  ["http://1.db.test:2379", ".db.test", true],
  ["http://1.db.test:2379", "*.db.test", true],
  ["http://db.test:2379", "db.test:2379", true],
  ["http://db.test:2379", "db.test:4001", false],
  ["http://db.test", "db.test:80", true],
  ["https://db.test", "db.test:443", true],
  ["http://10.1.2.3:2379", "10.0.0.0/8", true],
  ["http://11.1.2.3:2379", "10.0.0.0/8", false],
  ["http://db.test:2379", "10.0.0.0/8", false],
  ["http://10.1.2.3:2379", "10.0.0.0/99,10.1.2.3/x", false],
  ["http://10.1.2.3:2379", "10.1.2.3", true],
  ["http://[fd00::1]:2379", "fd00::/8", true],
  ["http://[fd00::1]:2379", "fd00:0::1", true],
  ["http://[fd00::1]:2379", "[fd00::1]:2379", true],
  ["http://[fd00::1]:2379", "[fd00::1]:1", false],
  ["http://127.3.2.1:2379", "", true],
  ["http://0.0.0.0:2379", "", true],
  ["http://[::]:2379", "", true],
])("%s with NO_PROXY=%s bypasses the proxy: %s", (endpoint, noProxy, expected) => {
  expect(isDirect(endpoint, noProxy)).toBe(expected);
});

test.each([
  ["proxy.test:3128", "http://proxy.test:3128"],
  ["https://proxy.test", "https://proxy.test"],
  ["user:pass@proxy.test:1", "http://user:pass@proxy.test:1"],
])("resolves the proxy setting %s to %s", (given, url) => {
  expect(proxyFor("http://db.test:1", { HTTP_PROXY: given, NO_PROXY: "" })).toBe(url);
  expect(proxyFor("https://db.test:1", { HTTP_PROXY: given, NO_PROXY: "" })).toBeNull();
});

test("rejects an unsupported proxy scheme instead of bypassing the proxy", () => {
  const settings = { HTTP_PROXY: "socks5://proxy.test:1", NO_PROXY: "" };

  expect(() => proxyFor("http://db.test:1", settings)).toThrow(
    "HTTP_PROXY must use the http or https scheme",
  );
  expect(proxyFor("http://127.0.0.1:1", settings)).toBeNull();
});
