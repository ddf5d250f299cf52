/**
 * A host with an NFS server and client, whatever the kernel of this machine can do: Debian's User-mode Linux, a kernel that runs as a
 * process. Its programs run on the real CPU, so it carries a whole lab of peers and guests, unlike emulated-host.ts. It has one CPU,
 * slow system calls, and no network but its own loopback interface.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { textOf } from '../../node/base/files.ts'
import { shellQuoted } from '../../protocols/wording/shell-quoting.ts'
import { runToEnd } from '../../storage/files/workers/subprocess.ts'
import { qemu10 } from '../guest/qemu-10.ts'
import { hostSystem } from '../guest/server-image.ts'
import { onExit } from './lab.ts'

const PROJECT = join(import.meta.dirname, '../..')
/** Where the launcher keeps what it has compiled. */
const COMPILED = join(PROJECT, 'node_modules/.cache/godwit')
/** The NFS server, and what `npm run faults -- disks` needs beyond the programs of debian-host.sh. */
const PACKAGES = ['nfs-kernel-server', 'xfsprogs', 'btrfs-progs', 'gcc', 'libc6-dev']
/** The host's /tmp is in memory too. Only pages that it uses are taken from this machine. */
const MEMORY = '6G'

/**
 * Runs a command as root in this checkout, of which the host can write only the compile cache. Its output appears on standard output.
 * @param env Variables for the command, such as `NAME=value`.
 * @returns Its exit status.
 */
export async function runWithNfs(argv: readonly string[], env: readonly string[]): Promise<number> {
  const system = await hostSystem('bookworm', PACKAGES)
  const qemu = dirname(qemu10())
  const folder = mkdtempSync(join(tmpdir(), 'godwit-nfs-'))
  const forget = onExit(() => rmSync(folder, { recursive: true, force: true }))
  const at = (name: string): string => join(folder, name)
  mkdirSync(COMPILED, { recursive: true })
  await fillCompileCache()
  const variables = [
    `PATH=${dirname(process.execPath)}:/usr/sbin:/usr/bin`,
    `XDG_CACHE_HOME=${dirname(qemu)}`,
  ]
  const command = ['env', ...variables, ...env, ...argv].map(shellQuoted).join(' ')
  const script = `cd ${shellQuoted(PROJECT)} && mount -t hostfs -o ${shellQuoted(COMPILED)} none ${shellQuoted(COMPILED)} && exec ${command}`
  const shares = [dirname(process.execPath), PROJECT, qemu, '/usr/lib/uml/modules']
  writeFileSync(at('command'), script)
  writeFileSync(at('shares'), `${shares.join('\n')}\n`)
  copyFileSync(join(import.meta.dirname, 'user-mode-init.sh'), at('init'))
  await runKernel(system, folder)
  forget()

  const status = Number.parseInt(textOf(at('status')))
  const isLog = (name: string): boolean => name.startsWith('godwit-faults-')
  const names = readdirSync(folder)
  for (const name of names) if (!isLog(name)) rmSync(at(name), { recursive: true })
  if (names.some(isLog)) process.stdout.write(`on this machine, the logs are in ${folder}\n`)
  else rmSync(folder, { recursive: true })
  return Number.isNaN(status) ? 2 : status
}

/** The host is too slow to compile the writer of a base within the time that a peer gives it to start. */
async function fillCompileCache(): Promise<void> {
  const env = { ...process.env, NODE_COMPILE_CACHE: COMPILED }
  for (const args of [
    ['node/godwit.js', 'up', '--help'],
    ['--max-semi-space-size=2', 'storage/files/bases/base-process.ts'],
  ])
    await runToEnd([process.execPath, ...args], { cwd: PROJECT, env })
}

/** Boots the root of `system` without changing it, and returns when the kernel has ended. */
async function runKernel(system: string, folder: string): Promise<void> {
  // Each system call switches between two processes of the kernel, which is faster when they share a CPU.
  const cpu = /Cpus_allowed_list:.*?(\d+)$/m.exec(textOf('/proc/self/status'))?.[1] ?? '0'
  const words = [
    // The kernel's helper processes end with its PID namespace. `timeout 0` only keeps the kernel from being process 1 there.
    `--pdeathsig KILL unshare --net --pid --kill-child timeout 0 taskset --cpu-list ${cpu}`,
    `linux.uml mem=${MEMORY} ubd0=${folder}/changes,${system}/root.raw root=/dev/ubda rw uml_dir=${folder}`,
    `con=null con0=null,fd:1 loglevel=2 FOLDER=${folder} init=/bin/sh -- -c`,
  ].flatMap((line) => line.split(' '))
  const first = `"mount -t hostfs -o ${folder} none /mnt; exec sh /mnt/init"`
  // The kernel signals its whole process group when it ends, so it gets a group of its own.
  const kernel = spawn('setpriv', [...words, first], { detached: true, stdio: ['ignore', 'pipe', 'inherit'] })
  kernel.stdout
    .setEncoding('utf8')
    .on('data', (text: string) => process.stdout.write(text.replaceAll('\r', '')))
  await once(kernel, 'close')
}
