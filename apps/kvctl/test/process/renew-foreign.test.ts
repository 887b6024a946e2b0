// Renews certificates that OpenSSL issued from an intermediate CA.

import { execFileSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { kvctl } from "../support/run-program.ts";

test.skipIf(!isInstalled("openssl", ["version"]))(
  "a renewal keeps the chain, key usage and file mode",
  async () => {
    using directory = fs.mkdtempDisposableSync(join(tmpdir(), "kvctl-renew-"));
    const path = (file: string): string => join(directory.path, file);
    const openssl = (line: string) =>
      execFileSync("openssl", line.split(" "), { cwd: directory.path, stdio: "pipe", encoding: "utf8" });
    const create = (name: string, flags: string) =>
      openssl(
        `req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=${name} -keyout ${name}.key -out ${name}.crt ${flags}`,
      );
    create("root", "-days 30");
    create("client-ca", "-CA root.crt -CAkey root.key");
    create(
      "web",
      "-CA client-ca.crt -CAkey client-ca.key -addext extendedKeyUsage=clientAuth -addext subjectAltName=DNS:web",
    );
    fs.appendFileSync(path("web.crt"), fs.readFileSync(path("client-ca.crt")));
    fs.chmodSync(path("web.key"), 0o640);

    expect(
      await kvctl(["tls", "issue", "--dir", directory.path, "--renew", "--client", "web"]),
    ).toMatchObject({ exitCode: 0 });

    expect(openssl("verify -CAfile root.crt -untrusted web.crt web.crt")).toContain("OK");
    expect(new X509Certificate(fs.readFileSync(path("web.crt"))).keyUsage).toEqual(["1.3.6.1.5.5.7.3.2"]);
    expect(fs.statSync(path("web.key")).mode & 0o777).toBe(0o640);
  },
);
