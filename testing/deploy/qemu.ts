// Starts the guest. It has no network device, and its writes go to a temporary file.

import { spawn } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { FOLDER, HOST_ENVIRONMENT } from "./host.ts";
import type { SerialPort } from "./shell.ts";

/** A running guest. Disposing of it cuts the power. */
export interface Qemu extends Disposable {
  /** The guest's second serial port. */
  readonly port: SerialPort;
}

/** Boots `disk.img`, with KVM if the host has it. The console goes to `console.log`. */
export function startQemu(): Qemu {
  const processor = hasKvm()
    ? ["-accel", "kvm", "-cpu", "host"]
    : ["-accel", "tcg,thread=multi,tb-size=1024", "-cpu", "Nehalem"];
  const flags = [
    processor,
    // On one emulated CPU, the TLS handshakes of three members can time out indefinitely.
    ["-smp", "2", "-m", "4096"],
    ["-nic", "none", "-display", "none", "-monitor", "none"],
    ["-kernel", "vmlinuz", "-initrd", "initrd.img"],
    // With fixed addresses, the emulator translates each program once instead of at every start.
    ["-append", "root=/dev/vda rw console=ttyS0 mitigations=off init_on_alloc=0 norandmaps nokaslr quiet"],
    ["-drive", "file=disk.img,format=raw,if=virtio,snapshot=on"],
    ["-drive", "file=disk.img,format=raw,if=virtio,readonly=on"],
    ["-drive", "file=clone.tar,format=raw,if=virtio,readonly=on"],
    ["-serial", "file:console.log", "-serial", "stdio"],
  ];
  // setpriv makes the kernel kill the guest if this process dies.
  const qemu = spawn("setpriv", ["--pdeathsig", "KILL", "qemu-system-x86_64", ...flags.flat()], {
    cwd: FOLDER,
    env: HOST_ENVIRONMENT,
    stdio: ["pipe", "pipe", "inherit"],
  });
  return {
    port: { input: qemu.stdout, output: qemu.stdin },
    [Symbol.dispose]: () => void qemu.kill("SIGKILL"),
  };
}

/** Some virtual machines have /dev/kvm without hardware virtualization, and Debian's kernel does not boot on it. */
function hasKvm(): boolean {
  return existsSync("/dev/kvm") && /\b(vmx|svm)\b/.test(readFileSync("/proc/cpuinfo", "utf8"));
}
