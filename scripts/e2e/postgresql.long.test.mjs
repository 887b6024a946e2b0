// Runs Debian's PostgreSQL as its own user, with a pg_hba.conf that root maintains with `kvctl pull`.
// oxlint-disable typescript/await-thenable -- without a tsconfig, the linter does not know Symbol.asyncDispose

import { globSync } from "node:fs";
import process from "node:process";
import { expect, onTestFinished, test } from "vitest";
import { KVCTL } from "../../testing/harness/holders.ts";
import { put } from "../../testing/harness/keys.ts";
import { startSingle } from "../../testing/harness/member.ts";
import { isInstalled, outputOf } from "../../testing/harness/programs.ts";
import { until } from "../../testing/harness/until.ts";

const [BIN = "/usr/lib/postgresql/bin"] = globSync("/usr/lib/postgresql/*/bin");
// Like .ci/run, use sudo unless this is root. The postgres user may be unable to enter the current directory.
const [SUDO, ...AS_ROOT] = [...(process.getuid?.() === 0 ? [] : ["sudo", "-n"]), "env", "--chdir=/"];
const AS_POSTGRES = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"];

const asRoot = (...argv) => outputOf(SUDO, [...AS_ROOT, ...argv]);
const asPostgres = (...argv) => asRoot(...AS_POSTGRES, ...argv);

test.runIf(isInstalled(SUDO, [...AS_ROOT, ...AS_POSTGRES, `${BIN}/postgres`, "--version"]))(
  "PostgreSQL follows pg_hba.conf through a pull that runs as root",
  async () => {
    await using member = await startSingle();
    const dir = (await asPostgres("mktemp", "--directory", "--tmpdir=/tmp")).trim();
    onTestFinished(() => asRoot("rm", "-r", dir));
    const pgCtl = [`${BIN}/pg_ctl`, "--pgdata", `${dir}/data`];
    const pull = async (method, ...flags) => {
      await put(member.clientUrl, "/postgres/pg_hba.conf", `local all all ${method}\n`);
      await asRoot(
        ...KVCTL,
        "--endpoints",
        member.clientUrl,
        "pull",
        "/postgres",
        "--to",
        `${dir}/etc`,
        ...flags,
      );
    };
    const connect = () =>
      asPostgres(`${BIN}/psql`, "--host", dir, "--no-psqlrc", "-Atc", "select 'admitted'").catch(
        ({ stderr }) => stderr,
      );

    await asPostgres(`${BIN}/initdb`, "--no-sync", "--no-locale", `${dir}/data`);
    await pull("trust", "--owner", "postgres:postgres");
    const options = `-c listen_addresses= -k ${dir} -c hba_file=${dir}/etc/pg_hba.conf`;
    await asPostgres(...pgCtl, "start", "--log", `${dir}/log`, "--options", options);
    onTestFinished(() => asPostgres(...pgCtl, "stop", "--mode=immediate"));
    expect(await connect()).toBe("admitted\n");

    // PostgreSQL keeps its old rules if it cannot read the new file.
    for (const [method, outcome] of Object.entries({ reject: "pg_hba.conf rejects", trust: "admitted" })) {
      await pull(method, "--reload-cmd", [...AS_POSTGRES, ...pgCtl, "reload"].join(" "));
      await until(outcome, async () => (await connect()).includes(outcome) || null);
    }
  },
);
