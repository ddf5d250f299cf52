/**
 * Opens a disk through a qemu-nbd process of its own, for reading unless the caller wants to write. The process ends when the export is
 * closed, or with this process. The NBD client is storage/nbd/client.ts.
 */
import { mkdtemp, open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { GodwitError } from '../../../protocols/errors.ts'
import { PARTIAL } from '../../../storage/files/system/durable.ts'
import { connectNbd, type NbdExport } from '../../../storage/nbd/client.ts'
import { spawnTool, toolMissing } from '../common/tools.ts'
import { idle, waitFor } from '../common/waits.ts'

/** The timeout for opening an export. qemu-nbd listens before it opens the image, but answers only afterwards. */
const OPEN_MS = 15_000

export type ExportOptions = {
  /** Tells qemu-nbd which disk to open, and how. */
  readonly args: readonly string[]
  /** Names the disk in errors. */
  readonly at: string
  readonly contexts: readonly string[]
  readonly isWritable?: boolean
  /**
   * The folder in which a temporary folder is created. After a crash the temporary folder is recognised by PARTIAL in
   * its name.
   */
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
  const { child, stderr } = spawnTool('qemu-nbd', args, { cwd: folder })
  /** The stderr of qemu-nbd, which is set once the process has ended. */
  let message: string | undefined
  const ended = stderr.then((text) => (message = text))

  let opened: NbdExport | undefined
  const close = async (): Promise<void> => {
    await opened?.close()
    child.kill('SIGKILL')
    await ended
    await folderHandle.close()
    await rm(folder, { recursive: true, force: true })
  }
  const isOpen = async (): Promise<boolean> => {
    if (message !== undefined) throw openFailure(message, options)
    opened = await connectNbd({ at, socketPath, name: '', contexts }).catch(async (error: unknown) => {
      if (isNotListeningYet(error)) return undefined
      // qemu-nbd closes the connection when it cannot open the image, and writes the reason to stderr.
      const why = await Promise.race([ended, idle(OPEN_MS)])
      throw why ? openFailure(why, options) : error
    })
    return opened !== undefined
  }
  await waitFor('qemu-nbd', OPEN_MS, isOpen).catch(async (error: unknown) => {
    await close()
    throw error
  })
  return { ...(opened as NbdExport), close }
}

const isNotListeningYet = (error: unknown): boolean =>
  ['ENOENT', 'ECONNREFUSED'].includes((error as NodeJS.ErrnoException).code ?? '')

function openFailure(stderr: string, options: ExportOptions): GodwitError {
  if (/ENOENT|No such file or directory\b.*qemu-nbd|failed to execute/.test(stderr))
    return toolMissing('qemu-nbd')
  if (/Failed to get .* lock/.test(stderr)) return options.inUse()
  const said = (stderr.split('\n').at(-1) ?? '').replace('qemu-nbd: ', '')
  // The disk's JSON description is removed from the message, because it tells an operator nothing.
  const why = said.replace(/^Failed to blk_new_open 'json:.*?}': /, '')
  return options.refused((why || 'qemu-nbd cannot open it').slice(0, 300))
}
