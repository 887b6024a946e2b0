// Certificates made for one test run by openssl: Node can read them but not make them.

import { execFileSync } from "node:child_process";
import { join } from "node:path";

const NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"];

/** How long they are good, unless a test says otherwise. */
const DAYS = 2;

/** Files with a key and its certificate, PEM. */
export interface CertificateFiles {
  readonly cert: string;
  readonly key: string;
}

/** Makes an authority in `dir` that signs others; `name` is its common name and file name. */
export function makeAuthority(dir: string, name: string, curve = "P-256"): CertificateFiles {
  const files = filesIn(dir, name);
  openssl([
    ...requestOf(files, name),
    "-pkeyopt",
    `ec_paramgen_curve:${curve}`,
    "-addext",
    "keyUsage=critical,keyCertSign",
  ]);
  return files;
}

/** Makes an authority that `signer` vouches for. */
export function makeIntermediate(dir: string, name: string, signer: CertificateFiles): CertificateFiles {
  const files = filesIn(dir, name);
  const signing = ["-CA", signer.cert, "-CAkey", signer.key];
  openssl([...requestOf(files, name), ...signing, "-addext", "keyUsage=critical,keyCertSign"]);
  return files;
}

/** Makes a certificate that is its own authority, and may sign no other. */
export function makeSelfSigned(dir: string, name: string): CertificateFiles {
  const files = filesIn(dir, name);
  const usage = ["-addext", "basicConstraints=critical,CA:FALSE", "-addext", "keyUsage=digitalSignature"];
  openssl([...requestOf(files, name), ...usage]);
  return files;
}

/** Makes another certificate of `authority`, which is called `name`, for the key that it has. @returns its file. */
export function renewAuthority(
  dir: string,
  name: string,
  authority: CertificateFiles,
  days: number,
  signer?: CertificateFiles,
): string {
  const { cert } = filesIn(dir, `${name}-renewed`);
  const words = ["req", "-x509", "-key", authority.key, "-days", String(days), "-subj", `/CN=${name}`];
  const signing = signer === undefined ? [] : ["-CA", signer.cert, "-CAkey", signer.key];
  openssl([...words, ...signing, "-addext", "keyUsage=critical,keyCertSign", "-out", cert]);
  return cert;
}

/** Makes a certificate for `host`, an IP address, good for serving and for calling. `isOld`: signed as before 2016. */
export function makeCertificate(
  dir: string,
  name: string,
  options: {
    readonly authority: CertificateFiles;
    readonly host: string;
    readonly days?: number;
    readonly isOld?: boolean;
    /** In the place of the one that says what it is good for. */
    readonly extensions?: readonly string[];
    readonly curve?: string;
    /** Its common name, if that is not `name`. */
    readonly subject?: string;
  },
): CertificateFiles {
  const { authority, host, days = DAYS, isOld = false, subject = name } = options;
  const { extensions = ["extendedKeyUsage=serverAuth,clientAuth"] } = options;
  const files = filesIn(dir, name);
  openssl([
    ...requestOf(files, subject, days),
    ...(options.curve === undefined ? [] : ["-pkeyopt", `ec_paramgen_curve:${options.curve}`]),
    isOld ? "-sha1" : "-sha256",
    "-CA",
    authority.cert,
    "-CAkey",
    authority.key,
    "-addext",
    "basicConstraints=critical,CA:FALSE",
    "-addext",
    `subjectAltName=IP:${host}`,
    ...extensions.flatMap((extension) => ["-addext", extension]),
  ]);
  return files;
}

function filesIn(dir: string, name: string): CertificateFiles {
  return { cert: join(dir, `${name}.crt`), key: join(dir, `${name}.key`) };
}

function requestOf(files: CertificateFiles, name: string, days: number = DAYS): readonly string[] {
  return [
    "req",
    "-x509",
    ...NEW_KEY,
    "-days",
    String(days),
    "-subj",
    `/CN=${name}`,
    "-keyout",
    files.key,
    "-out",
    files.cert,
  ];
}

function openssl(words: readonly string[]): void {
  execFileSync("openssl", words, { stdio: ["ignore", "ignore", "pipe"] });
}
