// Applies the allowed names and the CRL to a connection after its handshake, and closes the open connections of
// a certificate that is revoked later. etcd leaves those open, but watches and raft streams can last for months.

import { X509Certificate } from "node:crypto";
import type { TLSSocket } from "node:tls";
import type { Restrictions } from "../config/types.ts";
import { fieldsOf, reasonOf } from "../log/format-error.ts";
import type { Logger } from "../log/logger.ts";
import { hasAllowedName } from "./allowed-names.ts";
import { loadCrl } from "./crl.ts";
import { fingerprintOf } from "./fingerprint.ts";
import type { TlsKind } from "./load.ts";
import { presentedEntries } from "./presented-chain.ts";

/** etcd's words, which it also uses for the certificate of a peer that it dials. */
const NAME_NOT_ALLOWED = "client certificate authentication failed";

/** Decides which verified certificates a port accepts. */
export class CertificateFilter {
  readonly #kind: TlsKind;
  readonly #restrictions: Restrictions;
  readonly #logger: Logger;
  /** The CRL's entries; null while the CRL is unreadable. */
  #revoked: ReadonlySet<string> | null = new Set();
  /** The version of the CRL file that was read last. */
  #fingerprint = "";
  /** The accepted connections, each with the entries that would revoke the certificates that it presented. */
  readonly #open = new Map<TLSSocket, readonly string[]>();

  private constructor(kind: TlsKind, restrictions: Restrictions, logger: Logger) {
    this.#kind = kind;
    this.#restrictions = restrictions;
    this.#logger = logger;
  }

  /** @throws {KvdError} `E_TLS` if the CRL is unreadable. */
  static async open(kind: TlsKind, restrictions: Restrictions, logger: Logger): Promise<CertificateFilter> {
    const filter = new CertificateFilter(kind, restrictions, logger);
    const { crlFile } = restrictions;
    if (crlFile !== "") {
      filter.#fingerprint = await fingerprintOf([crlFile]);
      filter.#revoked = await loadCrl(crlFile);
    }
    return filter;
  }

  /** Returns the reason to reject an inbound or outbound connection, or null. Call it once per connection. */
  readonly rejectionOf = (socket: TLSSocket): string | null => {
    const leaf: Buffer | undefined = socket.getPeerCertificate()?.raw; // missing without a certificate
    if (leaf === undefined || !hasAllowedName(new X509Certificate(leaf), this.#restrictions))
      return NAME_NOT_ALLOWED;
    if (this.#restrictions.crlFile === "") return null;
    if (this.#revoked === null) return "the CRL is unreadable";
    const entries = presentedEntries(socket);
    if (entries === null) return "malformed certificate";
    const revoked = this.#firstRevoked(entries);
    if (revoked !== undefined) return `certificate serial ${revoked.split(" ", 1)[0]} revoked`;
    this.#open.set(socket, entries);
    socket.once("close", () => this.#open.delete(socket));
    return null;
  };

  /** Reads the CRL again if it has changed or was unreadable. */
  async reload(): Promise<void> {
    const { crlFile: file } = this.#restrictions;
    if (file === "") return;
    const fingerprint = await fingerprintOf([file]);
    const isChanged = fingerprint !== this.#fingerprint;
    if (!isChanged && this.#revoked !== null) return;
    this.#fingerprint = fingerprint;
    try {
      this.#revoked = await loadCrl(file);
    } catch (error) {
      this.#revoked = null;
      if (isChanged) this.#logUnreadable(error);
      return;
    }
    const counts = { revokedCount: this.#revoked.size, closedCount: this.#closeRevoked() };
    this.#logger.info("reloaded CRL", { code: "tls-crl-reloaded", kind: this.#kind, ...counts });
  }

  /** Returns the number of connections that it closed. */
  #closeRevoked(): number {
    const revoked = [...this.#open].filter(([, entries]) => this.#firstRevoked(entries) !== undefined);
    for (const [socket] of revoked) socket.destroy();
    return revoked.length;
  }

  #firstRevoked(entries: readonly string[]): string | undefined {
    return entries.find((entry) => this.#revoked?.has(entry));
  }

  #logUnreadable(error: unknown): void {
    this.#logger.error("cannot read the CRL; new connections are rejected", {
      code: "tls-crl-unreadable",
      kind: this.#kind,
      file: this.#restrictions.crlFile,
      cause: fieldsOf(error)?.["code"] ?? "unknown",
      reason: reasonOf(error),
    });
  }
}
