// Hot reload of certificates. The files are polled every second, and a complete, valid set is used for all new
// inbound and outbound connections. If the files are invalid, the previous set stays in use.
//
// fs.watch would react sooner, but it misses a symlink that changes higher up in the path, which is how some
// certificate managers publish a renewal.

import type { TlsOptions } from "node:tls";
import type { PeerTls } from "@kv/rafthttp";
import type { Clock, ListenOptions } from "@kv/server";
import { checkServerIdentity } from "@kv/shared/tls-identity";
import type { TlsFiles } from "../config/types.ts";
import { fieldsOf, reasonOf } from "../log/format-error.ts";
import type { Logger } from "../log/logger.ts";
import { saveKeyPair } from "./auto-tls.ts";
import { CertificateFilter } from "./certificate-filter.ts";
import { checkListener, DAY_MS, inspectCertificate } from "./check.ts";
import type { CertificateReport, Finding, Usage } from "./check.ts";
import { fingerprintOf } from "./fingerprint.ts";
import { hasKeyPair, isSecure, loadCredentials, requiresClientCert } from "./load.ts";
import type { Credentials, TlsKind } from "./load.ts";

const POLL_INTERVAL_MS = 1_000;

export interface CertificateDeps {
  readonly logger: Logger;
  readonly clock: Pick<Clock, "after" | "unixMs">;
}

/** One version of the files. */
interface Loaded {
  /** See {@link fingerprintOf}. */
  readonly fingerprint: string;
  readonly credentials: Credentials;
  readonly report: CertificateReport | null;
}

/** A set of files as it was read at startup. */
export interface TlsSetup extends Omit<Loaded, "report"> {
  readonly kind: TlsKind;
  readonly files: TlsFiles;
  readonly filter: CertificateFilter | null;
}

/** Reads and validates the files. Logs nothing; `logger` is for later reloads. @throws {KvdError} `E_TLS` */
export async function readTlsSetup(kind: TlsKind, files: TlsFiles, logger: Logger): Promise<TlsSetup> {
  const fingerprint = await fingerprintOf(pathsOf(files));
  const credentials = await loadCredentials(files);
  const filter = files.restrictions ? await CertificateFilter.open(kind, files.restrictions, logger) : null;
  return { kind, files, fingerprint, credentials, filter };
}

/** The current certificates of one kind. */
export class Certificates {
  readonly kind: TlsKind;
  readonly #files: TlsFiles;
  readonly #usages: readonly Usage[];
  readonly #deps: CertificateDeps;
  readonly #filter: CertificateFilter | null;
  #current: Loaded;
  /** The version of the files that failed to load, and whether that was logged today. */
  #failed: { readonly fingerprint: string; isLogged: boolean } | null = null;
  /** The day, counted from the Unix epoch, on which findings were last logged. */
  #checkedDay = 0;
  #cancelPoll: () => void = () => {};
  #isClosed = false;

  private constructor(
    { kind, files, filter, fingerprint, credentials }: TlsSetup,
    usages: readonly Usage[],
    deps: CertificateDeps,
    report: CertificateReport | null,
  ) {
    this.kind = kind;
    this.#files = files;
    this.#filter = filter;
    this.#usages = usages;
    this.#deps = deps;
    this.#current = { fingerprint, credentials, report };
  }

  /** Inspects the files for the listeners at `urls` and logs any findings. */
  static async open(setup: TlsSetup, urls: readonly string[], deps: CertificateDeps): Promise<Certificates> {
    const { kind, files, credentials } = setup;
    const { logger } = deps;
    if (hasKeyPair(files) && files.auto === undefined) logger.info(`${kind}TLS: ${describeFiles(files)}`);
    for (const url of urls) {
      for (const [message, fields] of checkListener(kind, files, url)) logger.warn(message, fields);
    }
    const usages: Usage[] = urls.some(isSecure) && files.auto === undefined ? ["serverAuth"] : [];
    // If this member requires certificates from its peers, they presumably require one from it.
    if (kind === "peer" && requiresClientCert(files) && !files.dialPair) usages.push("clientAuth");
    const trusted = credentials.dial?.ca;
    if (Array.isArray(trusted) && trusted.length === 0) {
      const file = files.trustedCaFile || files.caFile;
      logger.warn("CA file has no certificate, so no CA is trusted", {
        code: "tls-ca-file-empty",
        kind,
        file,
      });
    }
    // Peers accept a self-signed certificate even after its expiry, whereas clients may have pinned it.
    const isUnverified = kind === "peer" && files.auto !== undefined;
    const report = isUnverified ? null : await inspectCertificate(credentials, usages);
    const certificates = new Certificates(setup, usages, deps, report);
    certificates.#logFindingsDaily();
    return certificates;
  }

  /** When new connections start to fail because of an expiry, in Unix ms; null if there is no certificate. */
  get expiresAtMs(): number | null {
    return this.#current.report?.expiresAtMs ?? null;
  }

  /** Reports whether the certificate is valid for the host of `url`. Also true without a certificate file. */
  isFor(url: string): boolean {
    if (this.#files.auto !== undefined) return true;
    const host = URL.parse(url)?.hostname.replace(/^\[|\]$/g, "");
    const identity = this.#current.report?.identity ?? null;
    return identity === null || host === undefined || checkServerIdentity(host, identity) === undefined;
  }

  /** The options for listeners; null if there is no certificate. */
  get listen(): TlsOptions | null {
    return this.#current.credentials.listen;
  }

  /** Checks the client certificate of a new connection; undefined if listeners accept any that they can verify. */
  get rejectionOf(): ListenOptions["rejectionOf"] {
    return requiresClientCert(this.#files) ? this.#filter?.rejectionOf : undefined;
  }

  /** A function that returns the current options for an outbound connection; null if the defaults apply. */
  get dial(): (() => PeerTls) | null {
    const { dial } = this.#current.credentials;
    if (dial === null) return null;
    const restricted = this.#filter && { rejectionOf: this.#filter.rejectionOf };
    // Only the flags decide whether `dial` is null.
    return () => ({ ...(this.#current.credentials.dial ?? dial), ...restricted });
  }

  /** Stores a certificate that auto-TLS has generated. A failure only means that the next start generates another. */
  async save(): Promise<void> {
    const { auto } = this.#files;
    const { cert, key } = this.listen ?? {};
    if (auto === undefined || typeof cert !== "string" || typeof key !== "string") return;
    try {
      await saveKeyPair(auto, { cert, key });
    } catch (error) {
      const fields = { code: "tls-auto-save-failed", kind: this.kind, reason: reasonOf(error) };
      this.#deps.logger.warn("cannot store the self-signed certificate", fields);
    }
  }

  /** Polls the files until `close`. `onReload` receives new listener options; `dial` updates itself. */
  watch(onReload?: (listen: TlsOptions) => void): void {
    if (this.#isClosed || (pathsOf(this.#files).length === 0 && this.#current.report === null)) return;
    this.#cancelPoll = this.#deps.clock.after(POLL_INTERVAL_MS, () => {
      void this.#poll(onReload).then(() => this.watch(onReload)); // #poll handles load errors itself
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelPoll();
  }

  async #poll(onReload?: (listen: TlsOptions) => void): Promise<void> {
    this.#logFindingsDaily();
    await this.#filter?.reload(); // an invalid certificate file must not delay a revocation
    const fingerprint = await fingerprintOf(pathsOf(this.#files));
    if (fingerprint === this.#current.fingerprint) {
      this.#failed = null;
      return;
    }
    let next: Loaded;
    try {
      const credentials = await loadCredentials(this.#files, { rejectsEmptyCaFile: true });
      next = { fingerprint, credentials, report: await inspectCertificate(credentials, this.#usages) };
    } catch (error) {
      this.#recordFailure(fingerprint, error);
      return;
    }
    // If a file changed during the load, the files that were read may not belong together.
    if (this.#isClosed || (await fingerprintOf(pathsOf(this.#files))) !== fingerprint) return;
    const wasTrusted = this.#current.report?.isTrusted === true;
    this.#failed = null;
    this.#current = next;
    const { credentials, report } = next;
    if (credentials.listen !== null) onReload?.(credentials.listen);
    const leaf = report === null ? {} : { serial: report.leaf.serialNumber, validTo: report.leaf.validTo };
    this.#deps.logger.info("reloaded TLS files", { code: "tls-reloaded", kind: this.kind, ...leaf });
    if (wasTrusted && report?.isTrusted === false)
      this.#warn(["new certificate does not chain to a trusted CA", { code: "tls-cert-untrusted" }]);
    this.#checkedDay = 0;
    this.#logFindingsDaily();
  }

  /** Logs a load failure once it has lasted for two polls, because a file may be half written at the first. */
  #recordFailure(fingerprint: string, error: unknown): void {
    if (this.#failed?.fingerprint !== fingerprint) {
      this.#failed = { fingerprint, isLogged: false };
    } else if (!this.#failed.isLogged) {
      this.#failed.isLogged = true;
      const { code: cause = "unknown", ...details } = fieldsOf(error) ?? {};
      this.#deps.logger.warn("cannot reload TLS files; the previous ones stay in use", {
        code: "tls-reload-failed",
        kind: this.kind,
        cause,
        ...details,
        reason: reasonOf(error),
      });
    }
  }

  #logFindingsDaily(): void {
    const nowMs = this.#deps.clock.unixMs();
    const day = Math.floor(nowMs / DAY_MS);
    if (day === this.#checkedDay) return;
    this.#checkedDay = day;
    // Repeat a reload failure too. It may not matter until the old certificate expires or kvd restarts.
    if (this.#failed !== null) this.#failed.isLogged = false;
    for (const finding of this.#current.report?.findings(nowMs) ?? []) this.#warn(finding);
  }

  #warn([message, { code, ...details }]: Finding): void {
    const certFile = this.#files.auto?.dir ?? this.#files.certFile;
    this.#deps.logger.warn(message, { code, kind: this.kind, ...details, certFile });
  }
}

/** Formats the flags as etcd logs them. */
function describeFiles({ certFile, keyFile, caFile, trustedCaFile, clientCertAuth }: TlsFiles): string {
  return `cert = ${certFile}, key = ${keyFile}, ca = ${caFile}, trusted-ca = ${trustedCaFile}, client-cert-auth = ${clientCertAuth}`;
}

function pathsOf({ certFile, keyFile, trustedCaFile, caFile, dialPair }: TlsFiles): readonly string[] {
  return [
    certFile,
    keyFile,
    trustedCaFile,
    caFile,
    ...(dialPair ? [dialPair.certFile, dialPair.keyFile] : []),
  ].filter((file) => file !== "");
}
