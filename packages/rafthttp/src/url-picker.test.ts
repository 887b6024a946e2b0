import * as fc from "fast-check";
import { expect, test } from "vitest";
import { TransportError } from "./errors.ts";
import { parsePeerUrl, UrlPicker } from "./url-picker.ts";

test("keeps a URL until it fails, then cycles through the others in sorted order", () => {
  const picker = new UrlPicker(["http://c:2380", "http://a:2380", "http://b:2380"]);

  const picked = [];
  for (let i = 0; i < 4; i++) {
    expect(picker.pick()).toBe(picker.pick());
    picked.push(picker.pick());
    picker.reportFailure(picker.pick());
  }

  expect(picked).toEqual(["http://a:2380", "http://b:2380", "http://c:2380", "http://a:2380"]);
});

test("advances only once if the same failure is reported twice", () => {
  const picker = new UrlPicker(["http://a:1", "http://b:1", "http://c:1"]);
  const used = picker.pick();

  picker.reportFailure(used);
  picker.reportFailure(used);

  expect(picker.pick()).toBe("http://b:1");
});

test("keeps its position after an update with the same URLs", () => {
  const picker = new UrlPicker(["http://a:1", "http://b:1"]);
  picker.reportFailure("http://a:1");

  picker.update(["http://b:1", "http://a:1"]);

  expect(picker.pick()).toBe("http://b:1");
});

test("restarts at the first URL after an update with new URLs", () => {
  const picker = new UrlPicker(["http://a:1", "http://b:1"]);
  picker.reportFailure("http://a:1");

  picker.update(["https://z:1", "https://y:1"]);

  expect(picker.pick()).toBe("https://y:1");
});

test.each([
  "",
  "a:1",
  "ftp://a:1",
  "http://a:1/path",
  "http://a:1/?q",
  "http://a:1#f",
  "http://u@a:1",
  "http://:1",
])("rejects %j as a peer URL", (text) => {
  expect(() => parsePeerUrl(text)).toThrow(expect.objectContaining({ code: "E_URL" }));
});

test("keeps its URLs if an update is invalid", () => {
  const picker = new UrlPicker(["http://a:1"]);

  expect(() => picker.update(["http://b:1", "nonsense"])).toThrow(expect.objectContaining({ code: "E_URL" }));
  expect(() => picker.update([])).toThrow(expect.objectContaining({ code: "E_URL" }));

  expect(picker.pick()).toBe("http://a:1");
});

test("parsePeerUrl is idempotent or throws a TransportError for any input", async () => {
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
    "2380",
    " ",
    "\n",
    "é",
  );
  const texts = fc.array(fc.oneof({ weight: 9, arbitrary: part }, fc.string()), { maxLength: 6 });
  await fc.assert(
    fc.property(texts, (parts) => {
      try {
        const origin = parsePeerUrl(parts.join(""));
        expect(parsePeerUrl(origin)).toBe(origin);
      } catch (error) {
        expect(error).toBeInstanceOf(TransportError);
      }
    }),
    { numRuns: 1_000 },
  );
});
