// Checks every manifest and source file against the allowed dependencies between packages.

import { globSync, readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { describe, expect, test } from "vitest";

const ROOT = join(import.meta.dirname, "../..");
const ANY = null;

/** Every package may import this one. It is private, so a library must bundle it. */
const SHARED = "@kv/shared";

/** Allowed imports of each package: from this repository, from npm, and `node:` builtins (null: any). */
const TABLE = {
  // Only the programs import the module that needs leven. The builtins supply types.
  [SHARED]: { kv: [], npm: ["leven"], node: ["net", "tls"] },
  "@kv/raft": { kv: [], npm: [], node: [] },
  "@kv/store": { kv: [], npm: [], node: [] },
  "@kv/wal": {
    kv: ["@kv/raft"],
    npm: ["@node-rs/crc32"],
    // The directory lock uses a socket and file locks, which only a child process can take. The optional
    // native CRC is loaded with require.
    node: ["fs", "fs/promises", "path", "buffer", "module", "net", "child_process", "timers/promises"],
  },
  "@kv/rafthttp": {
    kv: ["@kv/raft"],
    npm: ["undici"],
    // The package resolves host names itself, to keep DNS off the thread pool that fsync uses.
    // zlib provides the CRC-32 of a snapshot transfer.
    node: ["crypto", "dns", "dns/promises", "net", "stream", "stream/promises", "tls", "zlib"],
  },
  // The engines know nothing about keys, users or members. @kv/rafthttp defines the handler that they serve.
  "@kv/http": { kv: ["@kv/rafthttp"], npm: [], node: ANY },
  "@kv/server": {
    kv: ["@kv/http", "@kv/raft", "@kv/rafthttp", "@kv/store", "@kv/wal"],
    // A bcrypt check takes 50 ms, so the native module runs it off the event loop. bcryptjs is the fallback
    // if the native module is not installed.
    npm: ["@node-rs/bcrypt", "bcryptjs", "zod"],
    node: ANY,
  },
  // The gateway implements the `Server` interface on top of the store's tree, and kvd mounts the HTTP API on
  // it. From @kv/server it uses only types, the membership error, ID generation and two request checks.
  "@kv/gateway": {
    kv: ["@kv/server", "@kv/store"],
    npm: [],
    // DNS lookup time does not count towards etcd's timeout.
    node: ["crypto", "dns", "http2", "net", "timers/promises", "tls"],
  },
  "@kv/replica": {
    kv: ["@kv/http", "@kv/raft", "@kv/rafthttp", "@kv/wal"],
    npm: ["zod"],
    node: ["crypto", "fs/promises", "http", "https", "path", "stream/consumers", "timers/promises"],
  },
  "@kv/client": {
    kv: [],
    npm: ["undici", "zod"],
    // The default transport reads the client certificate's expiry date, because a Node.js server does not
    // report an expired certificate to the client.
    node: ["crypto", "dns", "dns/promises", "events", "http2", "net", "tls", "fs"],
    // The test server is the real server, since a mock could drift from it. It has its own entry point and is
    // an optional peer dependency, so only users of `@kv/client/testing` install and load it.
    folders: { "src/testing/": ["@kv/server"] },
    peers: ["@kv/server"],
  },
  kvd: {
    kv: ["@kv/client", "@kv/gateway", "@kv/rafthttp", "@kv/server", "kv-pki"],
    // The native modules belong to @kv/wal and @kv/server. They are listed here because kvd's bundle loads
    // them.
    npm: ["@node-rs/bcrypt", "@node-rs/crc32", "pino", "prom-client", "undici", "yaml", "zod"],
    node: ANY,
  },
  // The console runs in a browser. Its npm packages are bundled, so they are all devDependencies.
  "kv-console": { kv: ["@kv/client"], npm: ["@preact/signals", "diff", "preact"], node: [] },
  // Both programs bundle it. In a library, it would make every user install the X.509 packages.
  "kv-pki": { kv: [], npm: ["@peculiar/x509", "reflect-metadata"], node: ["crypto", "net"] },
  kvctl: {
    // Online commands use only the client. Offline commands read data directories with the server's code, and
    // migration commands write v3 keys with the gateway's code.
    kv: ["@kv/client", "@kv/gateway", "@kv/raft", "@kv/server", "@kv/store", "@kv/wal", "kv-pki"],
    npm: [
      "@node-rs/crc32",
      "dns-packet",
      "jsonc-parser",
      "string-width",
      "strip-json-comments",
      "yaml",
      "zod",
    ],
    node: ANY,
  },
};

const packages = globSync(["packages/*/package.json", "apps/*/package.json"], { cwd: ROOT }).map((path) => ({
  folder: join(ROOT, path, ".."),
  manifest: JSON.parse(readFileSync(join(ROOT, path), "utf8")),
}));

test("the scanner finds imports", () => {
  const specifiers = packages
    .flatMap(({ folder }) => sourceImports(folder))
    .map(({ specifier }) => specifier);

  expect(specifiers).toContain("@kv/raft");
  expect(specifiers).toContain("node:fs/promises");
});

test("every package has a row in the table", () => {
  const names = packages.map(({ manifest }) => manifest.name);

  expect(new Set(names)).toStrictEqual(new Set(Object.keys(TABLE)));
});

test("installing @kv/replica installs neither @kv/server nor @kv/store", () => {
  const installed = new Set(["@kv/replica"]);
  // Iterating over a Set also visits the names that are added meanwhile.
  for (const name of installed) {
    const { dependencies, optionalDependencies, peerDependencies } =
      packages.find(({ manifest }) => manifest.name === name)?.manifest ?? {};
    for (const next of Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies }))
      installed.add(next);
  }

  expect(installed).toContain("undici"); // an indirect dependency
  expect(installed).not.toContain("@kv/server");
  expect(installed).not.toContain("@kv/store");
});

test("each library that depends on the shared package bundles it, and imports only modules that it ships", () => {
  const libraries = packages.filter(({ manifest }) => SHARED in (manifest.dependencies ?? {}));

  expect(libraries).not.toHaveLength(0);
  for (const { folder, manifest } of libraries) {
    expect(manifest.bundleDependencies).toStrictEqual([SHARED]);
    expect(sourceImports(folder).map(({ specifier }) => specifier)).not.toContain(`${SHARED}/suggest`);
  }
});

test.each(["packages/raft", "packages/store"])("%s imports only pure shared modules", (folder) => {
  const pure = [
    "assert",
    "byte-strings",
    "contender-keys",
    "error-message",
    "flat-string",
    "idle-timeout",
    "outcome-window",
  ].map((name) => `${SHARED}/${name}`);
  const impure = sourceImports(join(ROOT, folder)).filter(
    ({ file, specifier }) =>
      specifier.startsWith(SHARED) && !pure.includes(specifier) && file !== "src/node/clock.ts",
  );

  expect(impure).toStrictEqual([]);
});

describe.each(packages)("$manifest.name", ({ folder, manifest }) => {
  const allowed = TABLE[manifest.name] ?? { kv: [], npm: [], node: [] };

  test("declares only allowed dependencies", () => {
    const declared = Object.keys({ ...manifest.dependencies, ...manifest.optionalDependencies });

    expect(declared.filter((name) => ![SHARED, ...allowed.kv, ...allowed.npm].includes(name))).toStrictEqual(
      [],
    );
    expect(Object.keys(manifest.peerDependencies ?? {})).toStrictEqual(allowed.peers ?? []);
  });

  test("does not import a restricted folder from outside it", () => {
    for (const own of Object.keys(allowed.folders ?? {})) {
      const outside = sourceImports(folder).filter(({ file }) => !file.startsWith(own));
      const reaching = outside.filter(({ target }) => target.startsWith(own));

      expect(reaching).toStrictEqual([]);
    }
  });

  test("pins each installed package whose internal entry point it imports", () => {
    const installed = { ...manifest.dependencies, ...manifest.peerDependencies };
    const unpinned = sourceImports(folder)
      .flatMap(({ specifier }) => /^(@kv\/\w+)\/internal\b/.exec(specifier)?.[1] ?? [])
      .filter((name) => name in installed && installed[name] !== "workspace:*");

    expect(unpinned).toStrictEqual([]);
  });

  test("imports only allowed modules", () => {
    const wrong = sourceImports(folder).filter(
      ({ file, specifier }) => !isAllowed(specifier, manifest.name, rowOf(file, allowed)),
    );

    expect(wrong).toStrictEqual([]);
  });
});

describe.each([
  ["Server layout", "packages/server", "src", ["index.ts", "internal", "server.ts"]],
  ["HTTP layout", "packages/server", "src/http", ["client-handler.ts", "peer-handler.ts"]],
  ["Auth layout", "packages/server", "src/auth", ["authorizer.ts"]],
  ["Client layout", "packages/client", "src", ["index.ts", "internal"]],
  [
    "kvctl layout",
    "apps/kvctl",
    "src",
    ["main.ts", "code-cache.ts", "run.ts", "program.ts", "version.ts", "commands.ts"],
  ],
])("%s", (heading, source, root, entryPoints) => {
  const folder = join(ROOT, source);
  const page = readFileSync(join(ROOT, "docs/internals/architecture.md"), "utf8");
  const table = page.split(/^#+ /m).find((section) => section.startsWith(`${heading}\n`));
  // Folders in the same row must not import each other.
  const rows = [
    ...entryPoints.map((name) => [name]),
    ...table.match(/^\| `[^|]+/gm).map((cell) => cell.match(/[\w.-]+/g)),
  ];
  const partOf = (path) => posix.relative(root, path).split("/")[0];
  const rank = (path) => rows.findIndex((row) => row.includes(partOf(path)));

  test("has only the entry points and the folders of the architecture page", () => {
    const names = globSync("*", { cwd: join(folder, root) }).filter((name) => !/\.test\./.test(name));

    expect(new Set(names)).toStrictEqual(new Set(rows.flat()));
  });

  test("imports code and types only from folders further down that page's table", () => {
    const wrong = relativeImports(folder)
      .filter(({ file, target }) => partOf(file) !== ".." && partOf(target) !== "..")
      .filter(({ file, target }) => partOf(target) !== partOf(file) && rank(target) <= rank(file));

    expect(wrong).toStrictEqual([]);
  });
});

test("the store's flat API builds on the change log, and both on the key space", () => {
  const layers = ["flat", "history", "key-space"];
  const rank = (path) => layers.indexOf(path.split("/")[1]);
  const upward = relativeImports(join(ROOT, "packages/store")).filter(
    ({ file, target }) => rank(target) >= 0 && rank(target) < rank(file),
  );

  expect(upward).toStrictEqual([]);
});

test.each([
  ["packages/client", /^src\//],
  ["packages/server", /^src\/(start|datadir|guards|auth)\//],
])("in %s, no file that matches %s is in an import cycle, even through types", (folder, pattern) => {
  const imports = Map.groupBy(relativeImports(join(ROOT, folder)), ({ file }) => file);
  const files = [...imports.keys()].filter((file) => pattern.test(file));
  const isInCycle = (file) => {
    const reached = new Set(imports.get(file).map(({ target }) => target));
    for (const from of reached) for (const { target } of imports.get(from) ?? []) reached.add(target);
    return reached.has(file);
  };

  expect(files).not.toHaveLength(0);
  expect(files.filter(isInCycle)).toStrictEqual([]);
});

/** Returns every import in the non-test sources, with the importing file. */
function sourceImports(folder) {
  const files = globSync("src/**/*.{ts,tsx}", { cwd: folder }).filter(
    (file) => !/\.(test|bench)\./.test(file),
  );
  return files.flatMap((file) => {
    const source = readFileSync(join(folder, file), "utf8");
    const found = source.matchAll(
      /(?:^|\n)\s*(?:import|export)\b[^;"]*?\bfrom\s+"([^"]+)"|\bimport\(\s*"([^"]+)"/g,
    );
    const bare = source.matchAll(/(?:^|\n)import\s+"([^"]+)"/g);
    return [...found, ...bare].map(([, fixed, dynamic]) => {
      const specifier = fixed ?? dynamic;
      const target = specifier.startsWith(".") ? posix.join(posix.dirname(file), specifier) : specifier;
      return { file, specifier, target };
    });
  });
}

function relativeImports(folder) {
  return sourceImports(folder).filter(({ specifier }) => specifier.startsWith("."));
}

/** Returns the package's row, extended with the extra imports allowed in the file's folder. */
function rowOf(file, allowed) {
  const folder = Object.keys(allowed.folders ?? {}).find((prefix) => file.startsWith(prefix));
  return folder === undefined ? allowed : { ...allowed, kv: [...allowed.kv, ...allowed.folders[folder]] };
}

function isAllowed(specifier, self, allowed) {
  if (specifier.startsWith(".")) return /\.tsx?$/.test(specifier);
  if (specifier.startsWith("#")) return true; // package.json maps it to one of the package's own files
  if (specifier.startsWith("node:")) return allowed.node === ANY || allowed.node.includes(specifier.slice(5));
  const name = specifier.split("/", specifier.startsWith("@") ? 2 : 1).join("/");
  return name !== self && [SHARED, ...allowed.kv, ...allowed.npm].includes(name);
}
