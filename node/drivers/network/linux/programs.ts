/** Finds and runs the programs that networks need, each for a bounded time. */
import { existsSync } from 'node:fs'
import { delimiter, isAbsolute, join } from 'node:path'
import { GodwitError } from '../../../../protocols/errors.ts'
import { runToEnd } from '../../../../storage/files/workers/subprocess.ts'

/** Each program with the Debian package that contains it. */
export const PACKAGES = {
  ip: 'iproute2',
  bridge: 'iproute2',
  tc: 'iproute2',
  nft: 'nftables',
  dnsmasq: 'dnsmasq-base',
  wg: 'wireguard-tools',
  'wireguard-go': 'wireguard-go',
  nsenter: 'util-linux',
  unshare: 'util-linux',
  setpriv: 'util-linux',
  perl: 'perl-base',
  sleep: 'coreutils',
  sh: 'dash',
} as const

export type Program = keyof typeof PACKAGES

/** These folders are searched after PATH, which may lack them. */
const SYSTEM_FOLDERS = ['/usr/local/sbin', '/usr/sbin', '/sbin']
/** The timeout of a program. 10,000 routes load in a second, but a small, busy host may take many times that. */
const RUN_MS = 30_000
/** The output limit, enough for the routes of a full /16 as JSON. */
const OUTPUT_BYTES_MAX = 32 * 1024 * 1024
/** Programs get this minimal environment, because the peer's own may hold secrets. */
export const ENVIRONMENT = { PATH: process.env['PATH'], LC_ALL: 'C' }

/** Folders of npm packages are skipped, because one of them has an `nft` that is not nftables. */
export const findProgram = (program: Program): string | undefined =>
  [...(process.env['PATH'] ?? '').split(delimiter), ...SYSTEM_FOLDERS]
    .filter((folder) => isAbsolute(folder) && !folder.includes('node_modules'))
    .map((folder) => join(folder, program))
    .find((path) => existsSync(path))

/**
 * Returns the absolute path of a program.
 * @throws GodwitError TOOL_MISSING
 */
export function pathOf(program: Program): string {
  const path = findProgram(program)
  if (path !== undefined) return path
  throw new GodwitError({ code: 'TOOL_MISSING', tool: program, package: PACKAGES[program] })
}

/**
 * Runs a program, and resolves with its standard output. `input` arrives through a socket, which a program can read as
 * `-` but cannot open as /dev/stdin.
 *
 * @param before A command prefix, such as nsenter with its arguments.
 * @throws GodwitError TOOL_MISSING; NETWORK_SETUP unless it ends with status 0.
 */
export async function run(
  program: Program,
  args: readonly string[],
  input = '',
  before: readonly string[] = [],
): Promise<string> {
  const terms = { input, env: ENVIRONMENT, timeoutMs: RUN_MS, outputBytesMax: OUTPUT_BYTES_MAX }
  const argv = [...before, pathOf(program), ...args]
  const { killedFor, signal, startError, status, stderr, stdout } = await runToEnd(argv, terms)
  if (status === 0) return stdout.toString()
  const message = stderr.trim().replaceAll(/\s+/g, ' ').slice(0, 300)
  throw setupFailure(program, message || `it ended with ${signal ?? status ?? startError?.code ?? killedFor}`)
}

export const setupFailure = (program: Program, why: string): GodwitError =>
  new GodwitError({ code: 'NETWORK_SETUP', program, why })
