/** Runs the command-line tools that the drivers need, each with a timeout and bounded output. */
import type { SpawnOptionsWithoutStdio } from 'node:child_process'
import { existsSync, statSync } from 'node:fs'
import { delimiter, isAbsolute, join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { lastLine, runToEnd, startProgram } from '../../../storage/files/workers/subprocess.ts'

/** Each tool with the Debian package that contains it. */
const PACKAGES = {
  'qemu-system-x86_64': 'qemu-system-x86',
  'qemu-system-aarch64': 'qemu-system-arm',
  swtpm: 'swtpm',
  'qemu-img': 'qemu-utils',
  'qemu-io': 'qemu-utils',
  'qemu-nbd': 'qemu-utils',
  'qemu-storage-daemon': 'qemu-system-common',
  skopeo: 'skopeo',
  umoci: 'umoci',
  'mkfs.erofs': 'erofs-utils',
  perl: 'perl-base',
  setpriv: 'util-linux',
  flock: 'util-linux',
  unshare: 'util-linux',
} as const

export type Tool = keyof typeof PACKAGES

/** Returns every file of that name in the folders of PATH, in PATH's order. */
export function programsOf(name: string): string[] {
  const folders = (process.env['PATH'] ?? '').split(delimiter).filter((folder) => isAbsolute(folder))
  return [...new Set(folders.map((folder) => join(folder, name)))].filter((path) => existsSync(path))
}

/** Returns a fingerprint that changes when the tool is upgraded, or undefined if the tool is not in PATH. */
export function identityOf(tool: Tool): string | undefined {
  const [path = ''] = programsOf(tool)
  const found = statSync(path, { throwIfNoEntry: false })
  return found && `${path} ${found.ino} ${found.mtimeMs}`
}

/** The tools that only synchronous copies need. */
export const COPY_TOOLS: readonly Tool[] = ['qemu-storage-daemon', 'perl']
export const TPM_TOOLS: readonly Tool[] = ['swtpm', 'perl']
/** The tools that every guest needs, besides the QEMU for its architecture. */
export const GUEST_TOOLS: readonly Tool[] = ['qemu-img', 'qemu-nbd', 'setpriv', 'flock', 'unshare']

export const missingTools = (among: readonly Tool[]): { tool: Tool; package: string }[] =>
  among.filter((tool) => identityOf(tool) === undefined).map((tool) => ({ tool, package: PACKAGES[tool] }))

export const toolMissing = (tool: Tool): GodwitError =>
  new GodwitError({ code: 'TOOL_MISSING', tool, package: PACKAGES[tool] })

export type ToolResult = { readonly code: number; readonly stdout: string; readonly stderr: string }

/** The output limit is enough for 400,000 extents from `qemu-img map`, which prints about 150 bytes for each. */
const OUTPUT_BYTES_MAX = 64 * 1024 * 1024

/** The timeout of qemu-img commands that read or write only a few KiB, such as `info` and `create`. */
const QEMU_IMG_MS = 30_000

export const qemuImg = (...args: string[]): Promise<ToolResult> => runTool('qemu-img', args, QEMU_IMG_MS)

/**
 * Runs a tool until it exits. `code` is its exit status, or 128 when a signal ended it.
 *
 * @throws GodwitError TOOL_MISSING; TIMEOUT after `timeoutMs`, when the tool is killed; DATA_CORRUPT when it prints
 * more than OUTPUT_BYTES_MAX.
 */
export async function runTool(tool: Tool, args: readonly string[], timeoutMs: number): Promise<ToolResult> {
  const limits = { timeoutMs, outputBytesMax: OUTPUT_BYTES_MAX }
  const { killedFor, startError, status, stderr, stdout } = await runToEnd([tool, ...args], limits)
  if (startError?.code === 'ENOENT') throw toolMissing(tool)
  if (killedFor === 'output') {
    const why = `it is longer than ${OUTPUT_BYTES_MAX} bytes`
    throw new GodwitError({ code: 'DATA_CORRUPT', what: `the output of ${tool}`, why })
  }
  if (killedFor) throw new GodwitError({ code: 'TIMEOUT', what: `${tool} ${args[0]}`, afterMs: timeoutMs })
  return { code: status ?? 128, stdout: stdout.toString(), stderr }
}

/** The last line that a tool wrote to stderr, for an error message: without the tool's name, at most 300 characters. */
export function lastErrorLine(tool: Tool, { stderr, code }: ToolResult): string {
  return (lastLine(stderr).replace(`${tool}: `, '') || `${tool} ended with ${code}`).slice(0, 300)
}

/**
 * Starts a tool that is killed when this process dies. `stderr` resolves with the end of the tool's error output once
 * the tool has exited.
 */
export function spawnTool(
  tool: Tool | 'guestfish',
  args: readonly string[],
  options: SpawnOptionsWithoutStdio,
) {
  const { child, ended } = startProgram(['setpriv', '--pdeathsig', 'KILL', tool, ...args], options)
  return { child, stderr: ended.then(({ startError, stderr }) => startError?.message ?? stderr.trim()) }
}

export const BACKLOG = join(import.meta.dirname, 'backlog.pl')
