/**
 * Starts the NBD server in a running guest's QEMU, through which the peer reads and writes the guest's disks.
 *
 * QEMU answers a block status request in the thread that serves the guest's disk, and does nothing else meanwhile. It
 * computes every metadata context of the connection, and looks up each scattered block in the qcow2 tables, which takes
 * seconds for a GiB. So each context gets its own connection, and contexts that need the tables are queried in small
 * ranges.
 */
import { rm } from 'node:fs/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import {
  connectNbd,
  type NbdExport,
  type StatusAnswer,
  type StatusQuestion,
  WHOLE_SPAN,
} from '../../../storage/nbd/client.ts'
import { STATE_ZERO } from '../../../storage/nbd/wire.ts'
import { contextOf } from './disks/captures/dirty-bitmaps.ts'
import { ALLOCATION } from './disks/captures/zeros.ts'
import type { Qmp } from './qmp.ts'

const MIB = 1024 ** 2
/** A block status request for at most 512 blocks, which QEMU looks up in some tens of milliseconds. */
const SMALL_SPAN: StatusQuestion = { bytes: 2 * MIB, isContinued: false }
/** A block status request that skips over one long run of at most 1,024 clusters, and ends where scattered blocks begin. */
const LONG_RUN: StatusQuestion = { bytes: 128 * MIB, isContinued: true }

/**
 * Exports a block node under `name`, and connects to the export.
 * @param options Further arguments for `block-export-add`. Without `writable` the export is read-only.
 */
export type OpenNode = (node: string, name: string, contexts: string[], options: object) => Promise<NbdExport>

export async function startNbdServer(qmp: Qmp, path: string): Promise<OpenNode> {
  await rm(path, { force: true })
  await qmp.execute('nbd-server-start', { addr: { type: 'unix', data: { path } } })
  return async (node, name, contexts, options) => {
    await qmp.execute('block-export-add', { type: 'nbd', id: name, name, 'node-name': node, ...options })
    const connect = (some: string[]): Promise<NbdExport> =>
      connectNbd({ at: name, socketPath: path, name, contexts: some, nextStatus })
    const content = await connect(contexts)
    return contexts.length > 1 ? withSeparateContexts(content, name, connect) : content
  }
}

/** Wraps an export so that each metadata context is queried on its own connection, which is opened at first use. */
function withSeparateContexts(
  content: NbdExport,
  name: string,
  connect: (contexts: string[]) => Promise<NbdExport>,
): NbdExport {
  const connections = new Map<string, Promise<NbdExport>>()
  let isClosed = false
  return {
    ...content,
    async runs(context, each, within) {
      if (isClosed) throw new GodwitError({ code: 'IO', path: name, why: 'its connection is closed' })
      const connection = connections.get(context) ?? connect([context])
      connections.set(context, connection)
      return (await connection).runs(context, each, within)
    },
    async close() {
      isClosed = true
      for (const each of await Promise.allSettled(connections.values()))
        if (each.status === 'fulfilled') await each.value.close()
      await content.close()
    },
  }
}

/**
 * Chooses the size of the next block status request. A dirty bitmap is in QEMU's memory, so it is queried whole. Other
 * contexts get a long request only if the previous request has found a single run.
 */
function nextStatus(context: string, last: StatusAnswer | undefined): StatusQuestion {
  if (context.startsWith(contextOf(''))) return WHOLE_SPAN
  const [first] = last?.runs ?? []
  if (first === undefined || first.length !== last?.question.bytes) return SMALL_SPAN
  // A run of data is not followed by a long block status request, because the run may alternate between the overlay and
  // the base at each block.
  return context === ALLOCATION && (first.flags & STATE_ZERO) === 0 ? SMALL_SPAN : LONG_RUN
}
