// Reads and validates certificate, key and CA files. Error messages are those of etcd and Go's crypto/tls.

import { constants, createPrivateKey, X509Certificate } from "node:crypto";
import type { KeyObject } from "node:crypto";
import { readFile } from "node:fs/promises";
import { createSecureContext } from "node:tls";
import type { TlsOptions } from "node:tls";
import { normalizePem } from "@kv/client/internal";
import type { PeerTls } from "@kv/rafthttp";
import type { ErrorFields } from "@kv/server";
import type { AutoTls, TlsFiles } from "../config/types.ts";
import { KvdError } from "../errors.ts";
import { isSystemError, systemErrorReason } from "../log/system-error.ts";
import { autoKeyPair } from "./auto-tls.ts";

/** The TLS options that one set of files yields. */
export interface Credentials {
  /** For listeners; null if there is no certificate. */
  readonly listen: TlsOptions | null;
  /** For outbound connections; null if the defaults apply. */
  readonly dial: PeerTls | null;
}

/** What a set of files is for: client listeners, peer connections, or a gateway's connections to etcd. */
export type TlsKind = "client" | "peer" | "gateway";

/** etcd 2.3 also accepts TLS 1.0, which no current client needs. */
const MIN_VERSION = "TLSv1.2";

/**
 * Makes a restricted listener see the whole chain of every connection, and only one chain. A resumed session
 * would hide a revoked intermediate CA, and a renegotiation could switch to a certificate that is not allowed.
 */
const ONE_FULL_HANDSHAKE = { secureOptions: constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION };

export function hasKeyPair({ certFile, keyFile, auto }: TlsFiles): boolean {
  return certFile !== "" || keyFile !== "" || auto !== undefined;
}

/** Reports whether https listeners require a client certificate (mTLS). */
export function requiresClientCert({ clientCertAuth, caFile }: TlsFiles): boolean {
  return clientCertAuth || caFile !== "";
}

export function hasCaFile({ trustedCaFile, caFile }: TlsFiles): boolean {
  return trustedCaFile !== "" || caFile !== "";
}

export function isSecure(url: string): boolean {
  return /^https:/i.test(url);
}

/**
 * Reads and validates the files. Like etcd, it accepts a CA file without certificates and then trusts no CA,
 * unless `rejectsEmptyCaFile` is set.
 *
 * @throws {KvdError} `E_TLS`
 */
export async function loadCredentials(
  files: TlsFiles,
  { rejectsEmptyCaFile = false }: { readonly rejectsEmptyCaFile?: boolean } = {},
): Promise<Credentials> {
  if (files.auto !== undefined) return autoCredentials(files, files.auto);
  const pair = hasKeyPair(files) ? await loadKeyPair(files) : null;
  const caFiles = [files.trustedCaFile, files.caFile].filter((file) => file !== "");
  const cas = hasCaFile(files) ? (await Promise.all(caFiles.map(loadCaFile))).flat() : null;
  if (rejectsEmptyCaFile && cas?.length === 0) {
    const fields = { code: "tls-ca-file-empty", file: caFiles.join(",") };
    throw tlsError("tls: failed to find any PEM data in trusted certificates", fields);
  }
  // Without `ca`, Node.js uses the default trust store. As in etcd, an intermediate CA is a trust anchor for
  // outbound connections, because some companies hand out nothing else. Listeners still need the root.
  const trusted = cas === null ? {} : { ca: cas, allowPartialTrustChain: true };
  const requestCert = requiresClientCert(files);
  const shared = { ...pair, ...trusted, minVersion: MIN_VERSION, ...files.protocol } as const;
  const dial = { ...shared, ...(files.dialPair && (await loadKeyPair(files.dialPair))) };
  checkSecureContext(shared, files.certFile);
  if (files.dialPair) checkSecureContext(dial, files.dialPair.certFile);
  const mtls = {
    requestCert,
    rejectUnauthorized: requestCert,
    ...(files.restrictions && ONE_FULL_HANDSHAKE),
  };
  return {
    listen: pair === null ? null : { ...shared, ...mtls },
    dial: pair === null && cas === null && files.protocol === undefined ? null : dial,
  };
}

/** Listeners request no certificate, so none is sent to peers either. */
async function autoCredentials({ protocol }: TlsFiles, auto: AutoTls): Promise<Credentials> {
  const shared = { minVersion: MIN_VERSION, ...protocol } as const;
  const listen = { ...shared, ...(await autoKeyPair(auto)) };
  const dial = { ...shared, rejectUnauthorized: false };
  checkSecureContext(listen, auto.dir);
  return { listen, dial };
}

/** OpenSSL has further checks, such as the key length. */
function checkSecureContext(options: TlsOptions, certFile: string): void {
  try {
    createSecureContext(options);
  } catch (error) {
    throw secureContextError(error, certFile);
  }
}

/**
 * Translates an error of `createSecureContext`. OpenSSL rejects some certificates that etcd 2.3 accepts;
 * whether it does so this early depends on the Node.js version. Its "ca md too weak" refers to the signature
 * on the certificate, so the CA itself can stay.
 */
export function secureContextError(cause: unknown, file: string): KvdError {
  if (String(cause).includes("md too weak"))
    return tlsError("certificate is signed with SHA-1 or MD5", { code: "tls-signature-weak", file }, cause);
  if (String(cause).includes("key too small"))
    return tlsError("certificate key is too short", { code: "tls-key-too-short", file }, cause);
  return tlsError("OpenSSL rejects the TLS files", { code: "tls-files-rejected", file }, cause);
}

async function loadKeyPair({
  certFile,
  keyFile,
}: Pick<TlsFiles, "certFile" | "keyFile">): Promise<{ cert: string; key: string }> {
  if (certFile === "" || keyFile === "") {
    throw tlsError(`KeyFile and CertFile must both be present[key: ${keyFile}, cert: ${certFile}]`, {
      code: "tls-key-pair-incomplete",
    });
  }
  const cert = await readPem(certFile);
  const key = await readPem(keyFile);
  const blocks = certificateBlocks(cert);
  if (blocks.length === 0) {
    const fields = { code: "tls-pem-missing", file: certFile };
    throw tlsError("tls: failed to find any PEM data in certificate input", fields);
  }
  const privateKey = parseKey(key, keyFile);
  const matchesKey = (pem: string): boolean => parseCertificate(pem, certFile).checkPrivateKey(privateKey);
  if (matchesKey(cert)) return { cert, key };
  throw tlsError(
    "tls: private key does not match public key",
    blocks.some(matchesKey)
      ? { code: "tls-cert-not-first", certFile, keyFile }
      : { code: "tls-key-mismatch", certFile, keyFile },
  );
}

async function loadCaFile(file: string): Promise<readonly string[]> {
  const text = await readPem(file);
  const blocks = certificateBlocks(text);
  const beginCount = text.split("-----BEGIN CERTIFICATE-----").length - 1;
  if (beginCount !== blocks.length) throw malformedCertificate(file);
  for (const block of blocks) parseCertificate(block, file);
  return blocks;
}

/** Parses the `cert` or `ca` option of {@link Credentials}. */
export function parseCertificates(pem: TlsOptions["ca"]): readonly X509Certificate[] {
  const blocks = [pem ?? []].flat().map(String).flatMap(certificateBlocks);
  return blocks.map((block) => new X509Certificate(block));
}

function certificateBlocks(text: string): readonly string[] {
  return text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
}

function parseCertificate(pem: string, file: string): X509Certificate {
  try {
    return new X509Certificate(pem);
  } catch {
    throw malformedCertificate(file); // the cause is only an OpenSSL error number
  }
}

function malformedCertificate(file: string): KvdError {
  return tlsError("x509: malformed certificate", { code: "tls-cert-malformed", file });
}

function parseKey(pem: string, file: string): KeyObject {
  if (!pem.includes("-----BEGIN "))
    throw tlsError("tls: failed to find any PEM data in key input", { code: "tls-pem-missing", file });
  try {
    return createPrivateKey(pem);
  } catch {
    // The cause is only an OpenSSL error number.
    throw tlsError(
      "tls: failed to parse private key",
      pem.includes("ENCRYPTED") ? { code: "tls-key-encrypted", file } : { code: "tls-key-malformed", file },
    );
  }
}

async function readPem(path: string): Promise<string> {
  try {
    return normalizePem(await readFile(path));
  } catch (error) {
    if (!isSystemError(error)) throw error;
    throw tlsError(`open ${path}: ${systemErrorReason(error)}`, { code: "tls-file-unreadable" }, error);
  }
}

function tlsError(message: string, fields: ErrorFields, cause?: unknown): KvdError {
  return new KvdError("E_TLS", message, { fields, cause });
}
