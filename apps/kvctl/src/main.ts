#!/usr/bin/env node
// The entry point. It enables the compile cache before loading the rest of the program.

import * as module from "node:module";
import { codeCacheDirectory } from "./code-cache.ts";

const directory = codeCacheDirectory(process.env);
// An unwritable cache only costs a few milliseconds.
if (directory !== null) module.enableCompileCache(directory);
// The CommonJS bundle cannot use top-level await. A rejection indicates a bug, and crashes the process.
void import("./run.ts").then(({ run }) => run());
