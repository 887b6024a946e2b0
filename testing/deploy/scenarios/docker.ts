// The image under Docker, with one and with three members, and their backup and restore.

import assert from "node:assert/strict";
import { CLONE, type Guest } from "../guest.ts";
import { COMMANDS, FILES } from "../manual.ts";
import type { Scenario } from "../scenario.ts";
import type { Terminal } from "../terminal.ts";
import { importStandIn } from "./stand-in.ts";

export const DOCKER: Scenario = {
  name: "docker",
  async run(guest) {
    await buildImage(guest);
    await guest.save("compose.yaml", FILES.compose);
    await guest.run(COMMANDS.composeUp);
    await guest.until(`${COMMANDS.composeHealth} | grep true`);
    await guest.until("docker ps --filter health=healthy | grep kvd");

    await backUpAndOverwrite(guest);
    await guest.run(COMMANDS.composeRestore);

    await checkRestored(guest, [2379]);
  },
};

export const COMPOSE: Scenario = {
  name: "compose",
  async run(guest) {
    await buildImage(guest);
    const [selectFile = "", up = "", status = ""] = COMMANDS.composeClusterUp.split("\n");
    const ports = [2379, 2389, 2399];
    const terminal = guest.after(`cd ${CLONE}\n${selectFile}`);
    await terminal.run(up);
    await untilReady(terminal, ports);
    await terminal.run(status);

    await backUpAndOverwrite(terminal);
    await terminal.run(COMMANDS.composeClusterRestore);
    await terminal.run(COMMANDS.composeClusterMoveData);
    await terminal.run(up);

    await checkRestored(terminal, ports);
    await terminal.run(status);
  },
};

/** Builds the image, unless an earlier scenario has. */
async function buildImage(guest: Guest): Promise<void> {
  await guest.run("systemctl start docker");
  if ((await guest.run("docker images --quiet kvd")) !== "") return;
  await importStandIn(guest, "docker");
  await guest.after(`cd ${CLONE}`).run(COMMANDS.buildImage);
}

async function untilReady(terminal: Terminal, ports: readonly number[]): Promise<void> {
  for (const port of ports) {
    await terminal.until(`curl -fs localhost:${port}/readyz`);
    await terminal.until(`curl -fs localhost:${port}/kv/features | grep '"level":4'`);
  }
}

async function backUpAndOverwrite(terminal: Terminal): Promise<void> {
  await terminal.run("etcdctl put /color green");
  await terminal.run(COMMANDS.composeBackup);
  await terminal.run("etcdctl put /color red");
}

async function checkRestored(terminal: Terminal, ports: readonly number[]): Promise<void> {
  await untilReady(terminal, ports);
  for (const port of ports) {
    const get = `etcdctl --endpoints localhost:${port} get --print-value-only /color`;
    assert.equal(await terminal.run(get), "green");
  }
}
