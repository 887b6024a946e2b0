import { execFileSync } from "node:child_process";
import {
  closeSync,
  constants,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
} from "node:fs";
import { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { AuditWriter } from "./audit-writer.ts";
import { coded, recordingLogger } from "../../test/support/recording-logger.ts";

const TIMEOUT_MS = 60_000;

let dir: string;
let path: string;
let lines: string[];
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "kvd-audit-"));
  path = join(dir, "audit.log");
  lines = [];
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

const open = (at = path) => AuditWriter.open(at, recordingLogger(lines));

function write(writer: AuditWriter, ...records: string[]): Promise<void> {
  for (const record of records) writer.write(`${record}\n`);
  return writer.flush(TIMEOUT_MS);
}

function openFifo(): number {
  execFileSync("mkfifo", [path]);
  return openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
}

test("appends to a private file, and follows its path after a rename or truncation", async () => {
  await write(await open(), "1");
  const writer = await open();
  await write(writer, "2");
  renameSync(path, `${path}.1`);
  await write(writer, "3");
  truncateSync(path);
  await write(writer, "4", "5");

  expect([`${path}.1`, path].map((file) => readFileSync(file, "utf8"))).toEqual(["1\n2\n", "4\n5\n"]);
  expect(statSync(path).mode & 0o777).toBe(0o600);
});

test("uses the rotated file while the path is unusable, and counts records once that is deleted", async () => {
  const writer = await open();
  renameSync(path, `${path}.1`);
  mkdirSync(path);
  await write(writer, "1");
  expect(readFileSync(`${path}.1`, "utf8")).toBe("1\n");
  rmSync(`${path}.1`);
  await write(writer, "2", "3");
  rmSync(path, { recursive: true });
  await write(writer, "4");

  expect([writer.droppedCount, readFileSync(path, "utf8")]).toEqual([2, "4\n"]);
  await expect(open(dir)).rejects.toMatchObject({ fields: { code: "audit-log-unwritable" } });
});

test.runIf(existsSync("/dev/full"))(
  "counts the records that a full disk rejects, and warns once",
  async () => {
    const writer = await open("/dev/full");
    await write(writer, "1", "2");
    await write(writer, "3");

    expect(writer.droppedCount).toBe(3);
    expect(coded(lines)).toEqual([expect.stringContaining("code=audit-records-dropped reason=no space")]);
  },
);

test("a stalled reader later gets every record that was not counted as dropped, whole and in order", async () => {
  const fd = openFifo();
  const writer = await open();
  const records = Array.from({ length: 2_000 }, (_, n) => String(n).padEnd(5_000 + (n % 2), "."));
  const written = write(writer, ...records);
  expect(writer.droppedCount).toBeGreaterThan(0);
  const expected = `${records.slice(0, -writer.droppedCount).join("\n")}\n`;

  let text = "";
  for await (const chunk of new Socket({ fd, writable: false }))
    if ((text += String(chunk)).length >= expected.length) break;
  await written;
  expect(text === expected).toBe(true);
});

test("a stalled reader does not prevent shutdown, which logs the final count", async () => {
  const fd = openFifo();
  const writer = await open();
  // The overflow uses up the rate limit of the warning.
  for (let n = 0; n < 9_000; n++) writer.write(`${".".repeat(999)}\n`);
  const overflowCount = writer.droppedCount;
  await writer.flush(20);
  closeSync(fd);

  expect(writer.droppedCount).toBeGreaterThan(overflowCount);
  expect(coded(lines).at(-1)).toContain(`reason=shutdown timed out totalCount=${writer.droppedCount}`);
});

test("flush includes the records that its signal releases", async () => {
  const writer = await open();
  const options = writer.options([]);
  options.summarizeUntil?.addEventListener("abort", () => options.write("summary\n"));
  await write(writer, "first");
  expect(readFileSync(path, "utf8")).toBe("first\nsummary\n");
});
