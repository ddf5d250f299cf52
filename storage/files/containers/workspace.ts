/**
 * The folder of one conversion, and the programs that work in it. Only root can enter the folder, because untrusted
 * setuid files are unpacked into it. The programs end with the peer, whose next start deletes the folder.
 */
import { chmod, mkdtemp, statfs } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { addAbortSignal } from 'node:stream'
import { GodwitError } from '../../../protocols/errors.ts'
import { CONTAINER_TOOL_MS, DISK_RESERVE_SHARE } from '../../../protocols/limits.ts'
import { printable } from '../../images/container-archives.ts'
import { DOCUMENT_BYTES_MAX, refusal } from '../../images/oci.ts'
import type { Parts } from '../import/byte-stream.ts'
import { startProgram } from '../workers/subprocess.ts'

/** The external programs, each with the Debian package that provides it. */
const TOOLS = {
  skopeo: 'skopeo',
  umoci: 'umoci',
  'mkfs.erofs': 'erofs-utils',
  sqfs2tar: 'squashfs-tools-ng',
  tar: 'tar',
  find: 'findutils',
  rm: 'coreutils',
} as const
type Words = readonly [keyof typeof TOOLS, ...string[]]

type ToolTerms = {
  readonly env?: NodeJS.ProcessEnv
  /** An open file that the program can read at the path PASSED_FILE. */
  readonly fd?: number
  readonly isUnprivileged?: boolean
  readonly signal?: AbortSignal
  /** Builds the error to throw from the program's last error message. */
  readonly failure?: (said: string) => GodwitError
}

export const PASSED_FILE = '/proc/self/fd/3'
const AS_NOBODY = ['--reuid=65534', '--regid=65534', '--clear-groups', '--no-new-privs']
const NOT_FOUND = 127
const SPACE_CHECK_MS = 250

export class Workspace {
  /** A signal that aborts when the conversion is cancelled, or the disk is nearly full. */
  readonly signal: AbortSignal
  readonly #folder: string
  readonly #abort = new AbortController()
  readonly #timer: NodeJS.Timeout
  readonly #running = new Set<Promise<unknown>>()

  private constructor(folder: string, signal: AbortSignal | undefined) {
    this.#folder = folder
    this.signal = AbortSignal.any([this.#abort.signal, ...(signal === undefined ? [] : [signal])])
    this.#timer = setInterval(
      () => void this.needs(0).catch((error: unknown) => this.#abort.abort(error)),
      SPACE_CHECK_MS,
    )
  }

  static async open(scratch: string, signal: AbortSignal | undefined): Promise<Workspace> {
    if (process.getuid?.() !== 0)
      throw refusal('the files of a container have many owners, so only a peer that runs as root converts it')
    const folder = await mkdtemp(resolve(scratch, 'container-'))
    // This clears a setgid bit that the folder may have inherited.
    await chmod(folder, 0o700)
    return new Workspace(folder, signal)
  }

  path(...names: string[]): string {
    return join(this.#folder, ...names)
  }

  /**
   * Checks that `bytes` more fit on the disk.
   * @throws GodwitError DISK_FULL if they would use up the reserve, because guests write to this disk too.
   */
  async needs(bytes: number): Promise<void> {
    const { bavail, blocks, bsize, ffree, files } = await statfs(this.#folder)
    if (bavail - bytes / bsize < blocks * DISK_RESERVE_SHARE || ffree < files * DISK_RESERVE_SHARE)
      throw this.#full()
  }

  /** Runs a program, and returns its standard output. */
  async run(words: Words, terms?: ToolTerms): Promise<Buffer> {
    const parts: Uint8Array[] = []
    let bytes = 0
    for await (const part of this.output(words, terms)) {
      bytes += part.length
      if (bytes > DOCUMENT_BYTES_MAX) throw refusal(`${words[0]} wrote more than ${DOCUMENT_BYTES_MAX} bytes`)
      parts.push(part)
    }
    return Buffer.concat(parts)
  }

  async *output(
    words: Words,
    { env, failure, fd, isUnprivileged = false, signal = this.signal }: ToolTerms = {},
  ): Parts {
    signal.throwIfAborted()
    const [tool] = words
    // The umask is fixed, because it decides the mode of folders that an archive does not list.
    const line = [
      ...(isUnprivileged ? AS_NOBODY : []),
      '--pdeathsig',
      'KILL',
      'sh',
      '-c',
      'umask 022; exec "$@"',
      'sh',
      ...words,
    ]
    const { child, ended } = startProgram(['setpriv', ...line], {
      cwd: isUnprivileged ? '/' : this.#folder,
      env: { PATH: `${process.env['PATH']}:/usr/sbin`, HOME: this.#folder, TMPDIR: this.#folder, ...env },
      stdio: ['ignore', 'pipe', 'pipe', fd ?? 'ignore'],
      timeout: CONTAINER_TOOL_MS,
      signal,
    })
    // An abort destroys the output stream, because unread output would keep the child process from closing.
    if (child.stdout)
      addAbortSignal(
        signal,
        child.stdout.on('error', () => {}),
      )
    this.#running.add(ended)
    try {
      yield* child.stdout as Parts
    } catch {
      // A stream error is ignored, because the program's exit status gives the reason below.
    }
    const { startError, status, stderr } = await ended
    signal.throwIfAborted()
    if (status === 0) return
    if (status === NOT_FOUND) throw new GodwitError({ code: 'TOOL_MISSING', tool, package: TOOLS[tool] })
    if (/no space left|disk quota exceeded/i.test(stderr)) throw this.#full()
    const said = lastWords(startError?.message ?? stderr) || `it ended with ${child.signalCode ?? status}`
    throw failure?.(said) ?? refusal(`${tool}: ${said}`)
  }

  /** Deletes files and folders. It runs `rm`, because a tree may have a million files. */
  async remove(...names: string[]): Promise<void> {
    await this.run(['rm', '-rf', '--', ...names], { signal: new AbortController().signal })
  }

  async close(): Promise<void> {
    clearInterval(this.#timer)
    this.#abort.abort()
    await Promise.all(this.#running)
    await this.remove(this.#folder)
  }

  #full(): GodwitError {
    return new GodwitError({ code: 'DISK_FULL', path: this.path('..') })
  }
}

function lastWords(stderr: string): string {
  const line =
    stderr.split('\n').findLast((each) => each.trim() !== '' && !each.startsWith('tar: Exiting')) ?? ''
  const message = /msg="(.*)"/.exec(line)?.[1]?.replaceAll(/\\+"/g, '"') ?? line
  return printable(
    message
      .replace(/^(tar:|\W+)/, '')
      .trim()
      .slice(-400),
    400,
  )
}
