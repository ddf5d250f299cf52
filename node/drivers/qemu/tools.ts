/** Runs the command-line tools that the QEMU driver needs, each with a timeout and bounded output. */
import { type ChildProcessWithoutNullStreams, execFile, spawn } from 'node:child_process'
import { statSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'

/** Each tool with the Debian package that contains it. */
const PACKAGES = {
  'qemu-system-x86_64': 'qemu-system-x86',
  'qemu-img': 'qemu-utils',
  'qemu-nbd': 'qemu-utils',
  setpriv: 'util-linux',
  flock: 'util-linux',
  unshare: 'util-linux',
} as const

export type Tool = keyof typeof PACKAGES

/** Changes when the tool is upgraded. Undefined when it is in no folder of PATH. */
export function identityOf(tool: Tool): string | undefined {
  for (const folder of (process.env['PATH'] ?? '').split(delimiter)) {
    try {
      const { ino, mtimeMs } = statSync(join(folder, tool))
      return `${folder} ${ino} ${mtimeMs}`
    } catch {
      // Not in this folder.
    }
  }
  return undefined
}

export const missingTools = (): { tool: Tool; package: string }[] =>
  (Object.keys(PACKAGES) as Tool[])
    .filter((tool) => identityOf(tool) === undefined)
    .map((tool) => ({ tool, package: PACKAGES[tool] }))

export const toolMissing = (tool: Tool): GodwitError =>
  new GodwitError({ code: 'TOOL_MISSING', tool, package: PACKAGES[tool] })

export type ToolResult = { readonly code: number; readonly stdout: string; readonly stderr: string }

/** `qemu-img map` prints about 150 bytes for each extent: enough for 400,000 extents. */
const OUTPUT_BYTES_MAX = 64 * 1024 * 1024

/**
 * Runs a tool until it exits. `code` is its exit status, or 128 when a signal ended it.
 *
 * @throws GodwitError TOOL_MISSING; TIMEOUT after `timeoutMs`, when the tool is killed; DATA_CORRUPT when it prints
 * more than OUTPUT_BYTES_MAX.
 */
export function runTool(tool: Tool, args: readonly string[], timeoutMs: number): Promise<ToolResult> {
  return new Promise((resolve, reject) => {
    const options = {
      timeout: timeoutMs,
      killSignal: 'SIGKILL' as const,
      maxBuffer: OUTPUT_BYTES_MAX,
      env: { ...process.env, LC_ALL: 'C' },
    }
    const child = execFile(tool, [...args], options, (error, stdout, stderr) => {
      if (error === null) return resolve({ code: 0, stdout, stderr })
      if (error.code === 'ENOENT') return reject(toolMissing(tool))
      if (error.code === 'ERR_CHILD_PROCESS_STDIO_MAXBUFFER') {
        const why = `it is longer than ${OUTPUT_BYTES_MAX} bytes`
        return reject(new GodwitError({ code: 'DATA_CORRUPT', what: `the output of ${tool}`, why }))
      }
      if (child.killed)
        return reject(new GodwitError({ code: 'TIMEOUT', what: `${tool} ${args[0]}`, afterMs: timeoutMs }))
      resolve({ code: typeof error.code === 'number' ? error.code : 128, stdout, stderr })
    })
  })
}

/** The last line that a tool wrote to stderr, for an error message: without the tool's name, at most 300 characters. */
export function lastErrorLine(tool: Tool, { stderr, code }: ToolResult): string {
  const line = stderr.trim().split('\n').at(-1) ?? ''
  return (line.replace(`${tool}: `, '') || `${tool} ended with ${code}`).slice(0, 300)
}

type BriefQemu = {
  readonly process: ChildProcessWithoutNullStreams
  /** Settles when it has ended: its last message that is no warning, or nothing. */
  readonly lastLine: Promise<string>
}

/** Starts a QEMU that runs no VM. It is killed after `limitMs`, when `signal` aborts, and when this process dies. */
export function spawnBriefQemu(args: readonly string[], limitMs: number, signal?: AbortSignal): BriefQemu {
  const line = ['--pdeathsig', 'KILL', 'qemu-system-x86_64', ...args]
  const child = spawn('setpriv', line, { signal, timeout: limitMs, killSignal: 'SIGKILL' })
  let said = ''
  child.stderr.on('data', (data: Buffer) => (said = `${said}${data.toString()}`.slice(-1_000)))
  // It may end before it has read its input.
  child.stdin.on('error', () => {})
  child.on('error', (error) => (said = signal?.aborted === true ? said : error.message))
  const lastLine = new Promise<string>((resolve) => {
    child.on('close', () =>
      resolve(
        said
          .trim()
          .split('\n')
          .findLast((each) => !each.includes('warning:')) ?? '',
      ),
    )
  })
  return { process: child, lastLine }
}
