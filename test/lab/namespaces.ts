/**
 * What the lab changes on the machine: commands, and the removal of namespaces with everything in them. The removal is
 * synchronous, so that it also works while a process exits.
 */
import { spawn, spawnSync } from 'node:child_process'
import { readdirSync, readlinkSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { textOf } from '../../node/base/files.ts'

/** iproute2's folder of namespace names. */
const FOLDER = '/var/run/netns'
/** tc is in sbin, which is not in every root's PATH. It comes first, because node_modules/.bin has another `nft`. */
export const ENV = { ...process.env, PATH: `/usr/sbin:/sbin:${process.env['PATH'] ?? ''}` }
/** The lab's commands wait only for the kernel. */
const COMMAND_MS = 10_000
/** A killed process is gone within milliseconds. One that forks while it is killed needs another round. */
const ROUNDS = 100
const ROUND_MS = 10

/**
 * Runs shell commands up to the first that fails. @returns Their output. @throws Error with the message of the failed
 * one.
 */
export function run(lines: readonly string[], timeout = COMMAND_MS): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = spawn('sh', ['-e'], { env: ENV, stdio: ['pipe', 'pipe', 'pipe'], timeout })
    let out = ''
    let err = ''
    child.stdout.setEncoding('utf8').on('data', (text: string) => (out += text))
    child.stderr.setEncoding('utf8').on('data', (text: string) => (err += text))
    child.on('error', reject)
    child.on('close', (code, signal) => {
      if (code === 0) return resolve(out)
      reject(new Error(`lab: ${err.trim() || `ended with ${code ?? signal}`}`))
    })
    child.stdin.on('error', () => {}) // It ended before the last line: 'close' says why.
    child.stdin.end(`${lines.join('\n')}\n`)
  })
}

/** Runs one command synchronously. @returns Its error message, or undefined. */
export function failureOf(command: string, ...args: string[]): string | undefined {
  const { status, error, stderr } = spawnSync(command, args, {
    env: ENV,
    encoding: 'utf8',
    timeout: COMMAND_MS,
  })
  return status === 0 ? undefined : (error?.message ?? stderr.trim().split('\n').at(-1)) || `exit ${status}`
}

/**
 * Kills every process in these namespaces, then removes them with their devices. Namespaces that do not exist are
 * skipped.
 */
export function remove(namespaces: readonly string[]): void {
  for (let round = 0; round < ROUNDS; round++) {
    const pids = processesIn(namespaces)
    if (pids.length === 0) break
    for (const pid of pids) kill(pid)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ROUND_MS)
  }
  const there = namespaces.filter((name) => inode(name) !== undefined)
  if (there.length === 0) return
  const input = there.map((name) => `netns del ${name}\n`).join('')
  spawnSync('ip', ['-force', '-batch', '-'], { env: ENV, input, timeout: COMMAND_MS })
}

/** Signals the processes in a namespace of the lab whose command line has that text. */
export function signalAll(namespace: string, signal: NodeJS.Signals, text = ''): void {
  for (const pid of processesIn([namespace]))
    if (textOf(`/proc/${pid}/cmdline`, 'utf8').includes(text)) kill(pid, signal)
}

/** Ids of the processes in these namespaces, whoever started them. */
function processesIn(namespaces: readonly string[]): number[] {
  const links = new Set(namespaces.flatMap((name) => inode(name) ?? []).map((number) => `net:[${number}]`))
  // A name that failed to become a namespace may point to the one of this process, which must not be touched.
  links.delete(readlinkSync('/proc/self/ns/net'))
  if (links.size === 0) return []
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name) && links.has(networkOf(name) ?? ''))
    .map(Number)
}

function networkOf(pid: string): string | undefined {
  try {
    return readlinkSync(join('/proc', pid, 'ns/net'))
  } catch {
    return undefined // It has just ended.
  }
}

function inode(namespace: string): number | undefined {
  return statSync(join(FOLDER, namespace), { throwIfNoEntry: false })?.ino
}

function kill(pid: number, signal: NodeJS.Signals = 'SIGKILL'): void {
  try {
    process.kill(pid, signal)
  } catch {
    // It has just ended.
  }
}
