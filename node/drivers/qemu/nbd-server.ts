/** The NBD server in the QEMU of a running guest, through which this process reads and writes the guest's disks. */
import { rm } from 'node:fs/promises'
import { connectNbd, type NbdExport } from '../../../storage/nbd/client.ts'
import type { Qmp } from './qmp.ts'

/** Exports a node under `name`, and connects to it. @param options Of `block-export-add`. Without `writable` it is read-only. */
export type OpenNode = (node: string, name: string, contexts: string[], options: object) => Promise<NbdExport>

export async function startNbdServer(qmp: Qmp, path: string): Promise<OpenNode> {
  await rm(path, { force: true })
  await qmp.execute('nbd-server-start', { addr: { type: 'unix', data: { path } } })
  return async (node, name, contexts, options) => {
    await qmp.execute('block-export-add', { type: 'nbd', id: name, name, 'node-name': node, ...options })
    return connectNbd({ at: name, socketPath: path, name, contexts })
  }
}
