// Tests the filter on real connections, with the reloads under the test's control.

import { once } from "node:events";
import { appendFileSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createServer, type TLSSocket } from "node:tls";
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import {
  makeCa,
  makeCertificate,
  makeIntermediate,
  writeCrl,
  type CertificateFiles,
} from "../../../../testing/harness/certificates.ts";
import { recordingLogger } from "../../test/support/recording-logger.ts";
import { dial } from "../../test/support/tls-probe.ts";
import { CertificateFilter } from "./certificate-filter.ts";
import { loadCrl } from "./crl.ts";

vi.mock("./crl.ts", { spy: true });

const dir = mkdtempSync(join(tmpdir(), "kvd-filter-"));
afterAll(() => rmSync(dir, { recursive: true, force: true }));

const host = "127.0.0.1";
const ca = makeCa(dir, "ca");
const intermediate = makeIntermediate(dir, "intermediate", ca);
const direct = makeCertificate(dir, "direct", { ca, host });
const chained = makeCertificate(dir, "chained", { ca: intermediate, host });
appendFileSync(chained.cert, readFileSync(intermediate.cert));

/** Starts an mTLS listener with an empty CRL. `connect` returns the listener's side of a new connection. */
async function listen() {
  const crlFile = writeCrl(join(dir, "crl"), ca, []);
  const restrictions = { cns: [], hostnames: [], crlFile };
  const filter = await CertificateFilter.open("client", restrictions, recordingLogger([]));
  const pair = { cert: readFileSync(direct.cert), key: readFileSync(direct.key) };
  const server = createServer({ ...pair, ca: readFileSync(ca.cert), requestCert: true });
  await once(server.listen(0, host), "listening");
  onTestFinished(() => void server.close());
  const connect = async (files: CertificateFiles) => {
    const client = dial(`https://${host}:${(server.address() as AddressInfo).port}`, files);
    onTestFinished(() => void client.destroy());
    const [socket] = (await once(server, "secureConnection")) as [TLSSocket];
    return { socket: socket.on("error", () => undefined), isRejected: filter.rejectionOf(socket) !== null };
  };
  return { filter, crlFile, connect };
}

test.for([
  { name: "nothing", issuer: ca, revoked: [], expected: [false, false] },
  { name: "a leaf", issuer: ca, revoked: [direct], expected: [true, false] },
  { name: "the leaf of a chain", issuer: intermediate, revoked: [chained], expected: [false, true] },
  { name: "an intermediate CA", issuer: ca, revoked: [intermediate], expected: [false, true] },
  {
    name: "the root's serials elsewhere",
    issuer: intermediate,
    revoked: [direct, intermediate],
    expected: [false, false],
  },
  { name: "an intermediate's serial at the root", issuer: ca, revoked: [chained], expected: [false, false] },
])(
  "revoking $name closes exactly the connections that it would reject",
  async ({ issuer, revoked, expected }) => {
    const { filter, crlFile, connect } = await listen();
    const open = [await connect(direct), await connect(chained)];

    writeCrl(crlFile, issuer, revoked);
    await filter.reload();

    expect(open.map(({ socket }) => socket.destroyed)).toEqual(expected);
    expect([(await connect(direct)).isRejected, (await connect(chained)).isRejected]).toEqual(expected);
  },
);

test("recovers from a transient read error although the file does not change again", async () => {
  const { filter, crlFile, connect } = await listen();
  const open = await connect(direct);
  writeCrl(crlFile, ca, [direct]);
  vi.mocked(loadCrl).mockRejectedValueOnce(new Error("too many open files"));

  await filter.reload();
  expect([open.socket.destroyed, (await connect(chained)).isRejected]).toEqual([false, true]);

  await filter.reload();
  expect([open.socket.destroyed, (await connect(chained)).isRejected]).toEqual([true, false]);
});
