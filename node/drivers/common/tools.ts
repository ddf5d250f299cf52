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

/** Each file of that name in a folder of PATH, in their order. */
export function programsOf(name: string): string[] {
  const folders = (process.env['PATH'] ?? '').split(delimiter).filter((folder) => isAbsolute(folder))
  return [...new Set(folders.map((folder) => join(folder, name)))].filter((path) => existsSync(path))
}

/** Changes when the tool is upgraded. Undefined when it is in no folder of PATH. */
export function identityOf(tool: Tool): string | undefined {
  const [path = ''] = programsOf(tool)
  const found = statSync(path, { throwIfNoEntry: false })
  return found && `${path} ${found.ino} ${found.mtimeMs}`
}

/** Only synchronous copies need these. */
export const COPY_TOOLS: readonly Tool[] = ['qemu-storage-daemon', 'perl']
export const TPM_TOOLS: readonly Tool[] = ['swtpm', 'perl']
/** Every guest needs these, and the QEMU of its architecture. */
export const GUEST_TOOLS: readonly Tool[] = ['qemu-img', 'qemu-nbd', 'setpriv', 'flock', 'unshare']

export const missingTools = (among: readonly Tool[]): { tool: Tool; package: string }[] =>
  among.filter((tool) => identityOf(tool) === undefined).map((tool) => ({ tool, package: PACKAGES[tool] }))

export const toolMissing = (tool: Tool): GodwitError =>
  new GodwitError({ code: 'TOOL_MISSING', tool, package: PACKAGES[tool] })

export type ToolResult = { readonly code: number; readonly stdout: string; readonly stderr: string }

/** `qemu-img map` prints about 150 bytes for each extent: enough for 400,000 extents. */
const OUTPUT_BYTES_MAX = 64 * 1024 * 1024

/** For the commands of qemu-img that read or write some KiB, such as `info` and `create`. */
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

/** Starts a tool that is killed when this process dies. `stderr` settles when it has ended, with the last of what it wrote there. */
export function spawnTool(
  tool: Tool | 'guestfish',
  args: readonly string[],
  options: SpawnOptionsWithoutStdio,
) {
  const { child, ended } = startProgram(['setpriv', '--pdeathsig', 'KILL', tool, ...args], options)
  return { child, stderr: ended.then(({ startError, stderr }) => startError?.message ?? stderr.trim()) }
}

export const BACKLOG = join(import.meta.dirname, 'backlog.pl')
