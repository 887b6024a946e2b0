import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { rootCertificates } from "node:tls";
import { expect, onTestFinished, test } from "vitest";
import { recordingLogger } from "./recording-logger.test.support.ts";
import { cureOfWeakness, loadCredentials, openTls } from "./tls.ts";

const NO_FILES = { certFile: "", keyFile: "", clientCertAuth: false, trustedCaFile: "", caFile: "" };

test.each([
  ["client", "--client-cert-auth"],
  ["peer", "--peer-client-cert-auth"],
] as const)("a demand for certificates that http cannot meet is told: %s", async (kind, flag) => {
  const lines: string[] = [];
  const url = "http://10.0.0.1:2379";

  await openTls(kind, { ...NO_FILES, clientCertAuth: true }, [url], recordingLogger(lines));
  await openTls(kind, NO_FILES, [url], recordingLogger(lines));

  const open = `W ${kind}TLS: whoever reaches ${url} gets in without a certificate`;
  expect(lines).toEqual([`${open}: to demand one takes https, ${flag} alone does nothing`]);
});

test.each([
  ["client", "--trusted-ca-file"],
  ["peer", "--peer-trusted-ca-file"],
] as const)("a demand that any public authority can meet is told: %s", async (kind, flag) => {
  const lines: string[] = [];
  const files = { ...NO_FILES, certFile: "/nowhere/a.crt", keyFile: "/nowhere/a.key", clientCertAuth: true };
  const log = recordingLogger(lines);

  for (const trustedCaFile of ["", "/nowhere/ca.crt"]) {
    // The files are read when all URLs have been looked at.
    const opened = openTls(kind, { ...files, trustedCaFile }, ["https://10.0.0.1:2379"], log);
    await expect(opened).rejects.toThrow("open /nowhere/a.crt");
  }

  expect(lines.filter((line) => line.startsWith("W"))).toEqual([
    expect.stringMatching(`takes certificates of every authority .*: ${flag} names those that count$`),
  ]);
});

test("a file of authorities that holds none is told", async () => {
  const lines: string[] = [];

  await openTls("peer", { ...NO_FILES, trustedCaFile: "/dev/null" }, [], recordingLogger(lines));

  expect(lines).toContain("W peerTLS: there is no certificate in /dev/null, so no authority is trusted");
});

const [OLD = "", NEW = ""] = rootCertificates;
const commented = (text: string): string => text.replaceAll(/^/gm, "# ");

test.each([
  ["# before each line", `${OLD.replaceAll(/^/gm, "#")}\n${NEW}`, [NEW]],
  ["# before the first line alone", `${NEW}\n# ${OLD}`, [NEW]],
  ["// before each line", `${OLD.replaceAll(/^/gm, "  // ")}\n${NEW}`, [NEW]],
  ["; behind a byte order mark", `\uFEFF;${OLD}\r\n${NEW}`, [NEW]],
  ["# before the only one", `#${OLD}`, []],
  ["the first of joined ones", `${commented(OLD)}${NEW}`, [NEW]],
  ["the second of joined ones", `${NEW}${commented(OLD)}`, [NEW]],
  ["the second of joined ones, below the joint", `${NEW}${commented(OLD).slice(2)}`, [NEW]],
  ["two of three joined ones", `${commented(OLD + OLD)}${NEW}`, [NEW]],
  ["a banner", `# ----------BEGIN CERTIFICATE---------- of ours\n${NEW}`, [NEW]],
  ["remarks above them", `# old\n${OLD}\n# new\r\n${NEW}`, [OLD, NEW]],
  ["no line end between them", `\uFEFF${OLD}${NEW}`, [OLD, NEW]],
])("authorities count unless they are commented out: %s", async (_, text, trusted) => {
  expect(await trustedBy(text)).toEqual(trusted);
});

test.each(["", "\n", "\r\n"])(
  "any of three authorities, joined by %j, can be commented out by whole lines",
  async (joint) => {
    const three = rootCertificates.slice(0, 3);
    const text = three.join(joint);
    for (let choice = 0; choice < 8; choice++) {
      const out = three.filter((_, i) => (choice >> i) & 1);
      const isOfOneOut = (start: number, end: number): boolean =>
        out.some((one) => start < text.indexOf(one) + one.length && end > text.indexOf(one));
      const edited = text.replaceAll(/.+/g, (line, at: number) =>
        isOfOneOut(at, at + line.length) ? `#\t${line}` : line,
      );

      expect(await trustedBy(edited), `choice ${choice}`).toEqual(three.filter((one) => !out.includes(one)));
    }
  },
);

async function trustedBy(text: string): Promise<unknown> {
  const directory = await mkdtemp(join(tmpdir(), "kvd-tls-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  const trustedCaFile = join(directory, "ca.crt");
  await writeFile(trustedCaFile, text);
  const { dial } = await loadCredentials({ ...NO_FILES, trustedCaFile });
  return dial?.ca;
}

test("an open port for other machines beside a demand for certificates is told, one for this machine is not", async () => {
  const lines: string[] = [];
  const [certFile, keyFile] = ["/nowhere/a.crt", "/nowhere/a.key"];
  const urls = [
    "https://10.0.0.1:2379",
    "http://127.0.0.1:2379",
    "http://0.0.0.0:2381",
    "http://10.0.0.1:4001",
  ];

  // The files are read when all URLs have been looked at.
  const opened = openTls(
    "client",
    { ...NO_FILES, certFile, keyFile, clientCertAuth: true },
    urls,
    recordingLogger(lines),
  );
  await expect(opened).rejects.toThrow("open /nowhere/a.crt");

  const open = lines.filter((line) => line.includes("gets in without a certificate"));
  expect(open.map((line) => /reaches (\S+)/.exec(line)?.[1])).toEqual([
    "http://0.0.0.0:2381",
    "http://10.0.0.1:4001",
  ]);
});

test.each([
  [
    "error:0A00018E:SSL routines::ca md too weak",
    ": a.crt is signed with SHA-1 or MD5; let the same authority sign a new one",
  ],
  ["error:0A00018F:SSL routines::ee key too small", ": the key of a.crt is too short; make a new pair"],
  ["error:05800074:x509 certificate routines::key values mismatch", ""],
])("what helps against %s", (reason, cure) => {
  expect(cureOfWeakness(reason, "a.crt")).toBe(cure);
});
