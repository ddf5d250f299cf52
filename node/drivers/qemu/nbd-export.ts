/**
 * Opens a disk through a qemu-nbd process of its own, for reading unless the caller wants to write. The process ends when the export is
 * closed, or with this process. The NBD client is storage/nbd/client.ts.
 */
import { spawn } from 'node:child_process'
import { mkdtemp, open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import { PARTIAL } from '../../../storage/files/durable.ts'
import { connectNbd, type NbdExport } from '../../../storage/nbd/client.ts'
import { toolMissing } from './tools.ts'
import { POLL_MS } from './waits.ts'

/** qemu-nbd listens before it opens the image, and answers after. */
const OPEN_MS = 15_000

type ExportOptions = {
  /** Tells qemu-nbd which disk to open, and how. */
  readonly args: readonly string[]
  /** Names the disk in errors. */
  readonly at: string
  readonly contexts: readonly string[]
  readonly isWritable?: boolean
  /** A temporary folder is created here. After a crash it is found by PARTIAL in its name. */
  readonly place: string
  /** The error for a disk that another process writes to. */
  inUse(): GodwitError
  /** The error for a disk that qemu-nbd cannot open. */
  refused(why: string): GodwitError
}

export async function openExport(options: ExportOptions): Promise<NbdExport> {
  const { at, contexts } = options
  const folder = await mkdtemp(join(options.place, `nbd${PARTIAL}-`))
  // The path of a unix socket has at most 107 bytes, and a data folder's path may be longer. So the client reaches the
  // socket through an open descriptor of the folder, and the server through its working directory.
  const folderHandle = await open(folder, 'r')
  const socketPath = `/proc/self/fd/${folderHandle.fd}/nbd`
  const access = options.isWritable === true ? [] : ['--read-only']
  const args = [...access, '--socket=/proc/self/cwd/nbd', ...options.args]
  const server = spawn('setpriv', ['--pdeathsig', 'KILL', 'qemu-nbd', ...args], {
    cwd: folder,
    stdio: ['ignore', 'ignore', 'pipe'],
    env: { ...process.env, LC_ALL: 'C' },
  })
  let stderr = ''
  let hasEnded = false
  const ended = new Promise<void>((resolve) => {
    server.on('close', () => {
      hasEnded = true
      resolve()
    })
  })
  server.on('error', (error) => (stderr = error.message))
  server.stderr.on('data', (data: Buffer) => (stderr = `${stderr}${data.toString()}`.slice(-2000)))

  let opened: NbdExport | undefined
  const close = async (): Promise<void> => {
    await opened?.close()
    server.kill('SIGKILL')
    await ended
    await folderHandle.close()
    await rm(folder, { recursive: true, force: true })
  }
  try {
    const deadline = performance.now() + OPEN_MS
    while (opened === undefined) {
      if (hasEnded) throw openFailure(stderr, options)
      if (performance.now() > deadline)
        throw new GodwitError({ code: 'TIMEOUT', what: 'qemu-nbd', afterMs: OPEN_MS })
      opened = await connectNbd({ at, socketPath, name: '', contexts }).catch(async (error: unknown) => {
        if (isNotListeningYet(error)) return sleep(POLL_MS, undefined)
        // qemu-nbd closes the connection when it cannot open the image, and writes the reason to stderr.
        await Promise.race([ended, sleep(OPEN_MS, undefined, { ref: false })])
        throw hasEnded && stderr !== '' ? openFailure(stderr, options) : error
      })
    }
    return { ...opened, close }
  } catch (error) {
    await close()
    throw error
  }
}

const isNotListeningYet = (error: unknown): boolean =>
  ['ENOENT', 'ECONNREFUSED'].includes((error as NodeJS.ErrnoException).code ?? '')

function openFailure(stderr: string, options: ExportOptions): GodwitError {
  if (/ENOENT|No such file or directory\b.*qemu-nbd|failed to execute/.test(stderr))
    return toolMissing('qemu-nbd')
  if (/Failed to get .* lock/.test(stderr)) return options.inUse()
  const said = (stderr.trim().split('\n').at(-1) ?? '').replace('qemu-nbd: ', '')
  // The disk is given in JSON, which tells an operator nothing.
  const why = said.replace(/^Failed to blk_new_open 'json:.*?}': /, '')
  return options.refused((why || 'qemu-nbd cannot open it').slice(0, 300))
}
