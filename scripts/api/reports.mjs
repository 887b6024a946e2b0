// Generates an API report for each entry point of a built workspace, using API Extractor.
//
// A report lists every exported declaration, every type reachable from one, and the names exported at run time.
// Comments are removed, so rewording the documentation does not change a report.

import { CompilerState, Extractor, ExtractorConfig, ExtractorLogLevel } from "@microsoft/api-extractor";
import { globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { omitInternals } from "./internal-members.mjs";

/** The settings of a strict consumer of the packages. */
export const COMPILER_OPTIONS = {
  target: "es2025",
  lib: ["es2025", "esnext.disposable"],
  module: "nodenext",
  types: ["node"],
  strict: true,
  exactOptionalPropertyTypes: true,
  skipLibCheck: true,
};

const EXTENSION = ".api.txt";

/** Returns a map from import specifier (`@kv/raft/node`) to report text. */
export async function generateReports(root) {
  const entries = entryPoints(root);
  const modules = await Promise.all(entries.map(({ code }) => import(pathToFileURL(code).href)));
  const folder = mkdtempSync(join(tmpdir(), "kv-api-"));
  try {
    const configs = entries.map((entry) => extractorConfig(root, entry, folder));
    const compilerState = CompilerState.create(configs[0], {
      additionalEntryPoints: entries.map(({ types }) => types),
    });
    return new Map(
      entries.map(({ specifier }, i) => {
        const { succeeded } = Extractor.invoke(configs[i], {
          compilerState,
          localBuild: true,
          messageCallback: (message) => (message.handled = message.logLevel !== ExtractorLogLevel.Error),
        });
        if (!succeeded) throw new Error(`API Extractor failed on ${specifier}`);
        const declarations = declarationsOf(readFileSync(join(folder, "report.api.md"), "utf8"));
        const runtimeExports = Object.keys(modules[i]).map((name) => `// runtime export: ${name}\n`);
        return [specifier, `${declarations}\n${runtimeExports.join("")}`];
      }),
    );
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Reads the reports that `writeReports` stored in `folder`. */
export function readReports(folder) {
  return new Map(
    globSync(`*${EXTENSION}`, { cwd: folder })
      .toSorted()
      .map((file) => [
        `@kv/${file.slice(0, -EXTENSION.length).replaceAll(".", "/")}`,
        readFileSync(join(folder, file), "utf8"),
      ]),
  );
}

/** Replaces the reports in `folder`. The report of `@kv/raft/node` is stored as `raft.node.api.txt`. */
export function writeReports(folder, reports) {
  mkdirSync(folder, { recursive: true });
  for (const file of globSync(`*${EXTENSION}`, { cwd: folder })) rmSync(join(folder, file));
  for (const [specifier, text] of reports)
    writeFileSync(join(folder, specifier.slice("@kv/".length).replaceAll("/", ".") + EXTENSION), text);
}

/** Returns the public entry points of the packages in `root`, with the paths of their build output. */
function entryPoints(root) {
  return globSync("packages/!(shared)/package.json", { cwd: root })
    .toSorted()
    .flatMap((file) => {
      const manifest = join(root, file);
      const { name, exports } = JSON.parse(readFileSync(manifest, "utf8"));
      return Object.entries(exports)
        .filter(([subpath, target]) => target.types !== undefined && !subpath.startsWith("./internal"))
        .map(([subpath, target]) => ({
          specifier: name + subpath.slice(1),
          manifest,
          types: join(dirname(manifest), target.types),
          code: join(dirname(manifest), target.default),
        }));
    });
}

function extractorConfig(root, { manifest, types }, folder) {
  const compilerOptions = { ...COMPILER_OPTIONS, typeRoots: [join(root, "node_modules/@types")] };
  return ExtractorConfig.prepare({
    packageJsonFullPath: manifest,
    configObjectFullPath: undefined,
    configObject: {
      projectFolder: dirname(manifest),
      mainEntryPointFilePath: types,
      bundledPackages: ["@kv/shared"],
      newlineKind: "lf",
      compiler: { overrideTsconfig: { compilerOptions, files: [types] } },
      apiReport: {
        enabled: true,
        includeForgottenExports: true,
        reportFileName: "report",
        reportFolder: folder,
        reportTempFolder: join(folder, "temp"),
      },
    },
  });
}

// Extracts the code block from API Extractor's Markdown, without comments.
function declarationsOf(markdown) {
  const code = markdown.slice(markdown.indexOf("```ts\n") + "```ts\n".length, markdown.lastIndexOf("```"));
  const stripped = omitInternals(code).replaceAll(/^ *\/\/.*\n/gm, "");
  return `${stripped.trim()}\n`;
}
