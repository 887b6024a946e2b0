// Uses /kv/raw with curl through kvd's proxies, in front of a member at feature level 0.

import { randomBytes } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { initialCluster, newMember, startSingle } from "../../../../testing/harness/member.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";

const curl = (...args: string[]): Promise<string> =>
  outputOf("curl", ["--silent", "--noproxy", "*", ...args]);
const statusOf = (...args: string[]): Promise<string> =>
  curl("-o", "/dev/null", "-w", "%{http_code}", ...args);

test.skipIf(!isInstalled("curl", ["--version"]))(
  "proxies forward values and conditions unchanged",
  async () => {
    await using member = await startSingle(["--consul-api"]);
    await using proxy = await newMember("proxy");
    await using readOnly = await newMember("read-only");
    const started = [
      proxy.spawn([...initialCluster([member]), "--proxy=on"]),
      readOnly.spawn([...initialCluster([member]), "--proxy=readonly"]),
    ];
    for (const running of started) await running.logged(/proxy: listening for client requests on/);
    const [writeUrl, readUrl] = [`${proxy.clientUrl}/kv/raw/a%20b`, `${readOnly.clientUrl}/kv/raw/a%20b`];

    expect(await statusOf("-X", "PUT", "--json", '{"a":"1&2"}', writeUrl)).toBe("201");
    expect(await curl(readUrl)).toBe('{"a":"1&2"}');
    const [file, bytes] = [join(proxy.dir, "value"), randomBytes(2_000_000)];
    await writeFile(file, bytes);
    const tag = /^etag: (.*)\r$/im.exec(await curl("--head", readUrl))?.[1];
    expect(await statusOf("-H", `If-None-Match: ${tag}`, readUrl)).toBe("304");
    for (const [url, status] of [
      [readUrl, "501"],
      [writeUrl, "204"],
      [writeUrl, "412"],
    ] as const)
      expect(await statusOf("-X", "PUT", "-H", `If-Match: ${tag}`, "--data-binary", `@${file}`, url)).toBe(
        status,
      );
    for (const [i, url] of [readUrl, `${readOnly.clientUrl}/v1/kv/a%20b?raw`].entries()) {
      await curl("-o", file + i, url);
      expect(bytes.equals(await readFile(file + i)), url).toBe(true);
    }
    expect([await statusOf("--head", readUrl), await statusOf("-X", "DELETE", readUrl)]).toEqual([
      "200",
      "501",
    ]);
    expect([await statusOf("-X", "DELETE", writeUrl), await statusOf(readUrl)]).toEqual(["204", "404"]);
  },
);
