import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { encodeParameters, keyPath } from "./percent-encoding.ts";

describe("keyPath", () => {
  test.each([
    ["/", "/"],
    ["", ""],
    ["a", "/a"],
    ["/a/b/", "/a/b/"],
    ["/a//", "/a/"],
    ["//a///b", "/a/b"],
    ["/.a/...", "/.a/..."],
    ["/a b", "/a%20b"],
    ["/a%2Fb", "/a%252Fb"],
    ["/a?b=c", "/a%3Fb=c"],
    ["/a#b+c", "/a%23b+c"],
    ["/ключ", "/%D0%BA%D0%BB%D1%8E%D1%87"],
    ["/🎉", "/%F0%9F%8E%89"],
    ["/\udcff\udc80x", "/%FF%80x"],
    ["/\u0000", "/%00"],
  ])("encodes the key %j as %j", (key, path) => {
    expect(keyPath(key)).toBe(path);
  });

  test("round-trips any clean key", async () => {
    const component = fc
      .string({ unit: "grapheme", minLength: 1 })
      .filter((c) => !c.includes("/") && !/^\.\.?$/.test(c));
    await fc.assert(
      fc.property(fc.array(component, { minLength: 1 }), (components) => {
        const key = `/${components.join("/")}`;
        expect(decodeURIComponent(keyPath(key))).toBe(key);
      }),
    );
  });
});

describe("encodeParameters", () => {
  test("sorts names and omits undefined values", () => {
    expect(encodeParameters({ value: "v w", ttl: 30, dir: undefined, recursive: false })).toBe(
      "recursive=false&ttl=30&value=v+w",
    );
  });

  test("round-trips arbitrary bytes", async () => {
    await fc.assert(
      fc.property(fc.uint8Array(), (bytes) => {
        const encoded = encodeParameters({ value: bytes });
        expect(encoded).toMatch(/^value=[A-Za-z0-9_.~+%-]*$/);
        expect(formBytes(encoded.slice("value=".length))).toEqual([...bytes]);
      }),
    );
  });

  test("encodes 10 MB without allocating a string per byte", () => {
    const value = new Uint8Array(10_000_000).fill(0x61);
    value[5] = 0xff;
    const before = process.memoryUsage().heapUsed;

    const encoded = encodeParameters({ value });

    // Appending one character at a time would allocate at least 20 bytes per character.
    expect(process.memoryUsage().heapUsed - before).toBeLessThan(5 * value.length);
    expect(encoded.length).toBe("value=".length + value.length + 2);
    expect(encoded.slice(0, 17)).toBe("value=aaaaa%FFaaa");
  });

  test("encodes a lone surrogate as the raw byte that it represents", () => {
    expect(encodeParameters({ value: "a\udc80\udcff" })).toBe("value=a%80%FF");
    expect(encodeParameters({ value: Uint8Array.of(0x61, 0x80, 0xff) })).toBe("value=a%80%FF");
  });
});

function formBytes(encoded: string): number[] {
  return [...encoded.matchAll(/%([0-9A-F]{2})|(.)/g)].map(([, hex, plain]) => {
    if (hex !== undefined) return Number.parseInt(hex, 16);
    return plain === "+" ? 0x20 : (plain?.charCodeAt(0) ?? Number.NaN);
  });
}
