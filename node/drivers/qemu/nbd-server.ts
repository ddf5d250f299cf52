/**
 * The NBD server in the QEMU of a running guest, through which this process reads and writes the guest's disks.
 *
 * QEMU answers a request for a status in the thread that serves the guest's disk, and does nothing else meanwhile. It computes every
 * context of the connection, and looks each scattered block up in the tables of its files, which takes seconds for a GiB. So each context
 * has a connection of its own, and those that need the tables are asked for in small parts.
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
/** This part of a disk has at most 512 blocks, which QEMU looks up in some tens of milliseconds. */
const SMALL_SPAN: StatusQuestion = { bytes: 2 * MIB, isContinued: false }
/** This request passes over a long run, and ends where scattered blocks begin. The run has at most 1,024 clusters. */
const LONG_RUN: StatusQuestion = { bytes: 128 * MIB, isContinued: true }

/** Exports a node under `name`, and connects to it. @param options Of `block-export-add`. Without `writable` it is read-only. */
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

/** The first walk through a context opens a connection that has only that context. */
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

/** A bitmap is in QEMU's memory, and costs little. For the other contexts a request is long only after one that has found a single run. */
function nextStatus(context: string, last: StatusAnswer | undefined): StatusQuestion {
  if (context.startsWith(contextOf(''))) return WHOLE_SPAN
  const [first] = last?.runs ?? []
  if (first === undefined || first.length !== last?.question.bytes) return SMALL_SPAN
  // One run of data may alternate between the overlay and the base at each block.
  return context === ALLOCATION && (first.flags & STATE_ZERO) === 0 ? SMALL_SPAN : LONG_RUN
}
