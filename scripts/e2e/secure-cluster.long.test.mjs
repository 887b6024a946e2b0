// Sets up a cluster with the commands in the manual, and takes it through an application's life: a user, a
// lease, an audited delete, a certificate renewal under load, and a restore from a piped backup.

import process from "node:process";
import { expect, test } from "vitest";
import { readDocument } from "../checks/documents.mjs";
import { Terminal } from "./terminal.mjs";

const [init, copy, ...rest] = ["docs/deploy/clustering.md", "docs/secure/tls.md"]
  .flatMap((path) => readDocument(path).blocks)
  .filter(({ language }) => language === "console")
  .map(({ content }) => content);

/** The environment from the manual names another certificate than the flags of the user `web`. */
const CERTIFICATE_WARNINGS = ["ETCDCTL_CERT_FILE", "ETCDCTL_CERT"]
  .map((name) => `Warning:  ${name} is ignored, because --cert-file is set; using …/web.crt`)
  .join("\n");

const STEPS = [
  init,
  copy,
  "abc$ echo 'audit-log: audit.log' >>/etc/kvd/kvd.yaml",
  ...rest,

  `$ openssl verify -x509_strict -auth_level 3 -purpose sslserver -CAfile kv-pki/ca.crt kv-pki/a/member.crt
$ openssl verify -x509_strict -auth_level 3 -purpose sslclient -CAfile kv-pki/client-ca.crt kv-pki/web.crt`,

  `$ export ETCDCTL_USERNAME=root ETCDCTL_PASSWORD=correct-horse
$ kvctl user add web:staple --readwrite /web
$ export WEB="-u web:staple --cert-file kv-pki/web.crt --key-file kv-pki/web.key"
$ kvctl $WEB set --lease $(kvctl $WEB lease grant 600) /web/session 1
$ kvctl $WEB --no-sync --endpoints https://10.0.0.2:2379 rm /web/session
b2$ until grep 'DELETE /v2/keys' /etc/kvd/audit.log; do sleep 0.1; done
{…"user":"web",…"deletes":["/web/session"],…"outcome":"ok"…}`,

  // Every write opens a new connection. The load continues until all members serve their new certificates.
  `$ load() {
>   for ip in 10.0.0.{1,2,3}; do
>     curl --fail -o /dev/null --cacert kv-pki/ca.crt --cert kv-pki/web.crt --key kv-pki/web.key \\
        -u web:staple -X PUT https://$ip:2379/v2/keys/web/color -d value=green || return
>   done
> }
> serves() {
>   openssl s_client -connect $2:2379 -cert kv-pki/web.crt -key kv-pki/web.key </dev/null 2>/dev/null |
>     openssl x509 | cmp -s - kv-pki/$1/member.crt
> }
> (until [ -e renewed ]; do load || exit; done; load) &
> kvctl tls issue --dir kv-pki --renew a b c >/dev/null &&
>   for m in a=10.0.0.1 b=10.0.0.2 c=10.0.0.3; do
>     scp kv-pki/\${m%=*}/member.* root@\${m#*=}:/etc/kvd/
>   done &&
>   until serves a 10.0.0.1 && serves b 10.0.0.2 && serves c 10.0.0.3; do sleep 0.2; done && echo renewed
> touch renewed; wait $! && echo no write failed
renewed
no write failed`,

  `$ set -o pipefail; mkdir -p /mnt/backups; kvctl backup --to - | gzip >/mnt/backups/kv.gz
$ kvctl set /web/color red
abc$ ^C
abc$ mv /var/lib/kvd/default /var/lib/kvd/old
a$ gunzip </mnt/backups/kv.gz >kv.backup
a$ kvctl restore kv.backup --data-dir /var/lib/kvd/default
abc$ kvd --config-file /etc/kvd/kvd.yaml
$ until kvctl cluster status >/dev/null; do sleep 0.5; done; kvctl member list | wc -l
3
$ kvctl $WEB get --quorum /web/color
${CERTIFICATE_WARNINGS}
green
$ kvctl $WEB get /other
${CERTIFICATE_WARNINGS}
Error:  110: …`,
];

test.skipIf(process.platform !== "linux")("runs a secure cluster", { timeout: 300_000 }, async () => {
  await using terminal = new Terminal();
  for (const step of STEPS) await expect(terminal.run(step)).resolves.toBeUndefined();
});
