/** The process in which hypercore runs (remote-core.ts). */
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import Core, { type HypercoreOptions } from 'hypercore'
import { exit } from '../../protocols/exit.ts'
import { serveParent } from '../files/workers/child.ts'

export type Method = Exclude<keyof Core, 'key' | 'length'>
/** A call of a method on a hypercore. If the hypercore is not open in this process, it is opened first. */
export type CoreCall = {
  readonly id: number
  readonly path: string
  readonly options: HypercoreOptions
  readonly method: Method
  readonly args: readonly unknown[]
}
export type CoreAnswer =
  | { readonly result: unknown; readonly key: Buffer; readonly length: number }
  | { readonly error: Pick<NodeJS.ErrnoException, 'code' | 'message' | 'path'> }

/**
 * The size of RocksDB's write buffer. RocksDB reserves this much disk space, plus 4 MiB, for each open core. Its
 * default of 64 MiB can fill a nearly full disk again and again, because the event that reports free space opens the
 * journal.
 */
const WRITE_BUFFER_BYTES = 1024 * 1024

const cores = new Map<number, Promise<Core>>()

serveParent('godwit-journal', {
  core: async (call: CoreCall) => ({ value: await answer(call) }),
  key: (publicKey: Uint8Array) => ({ value: Core.key(publicKey) }),
  close: async (id: number) => ({ value: await close(id) }),
  exit: () => Promise.allSettled([...cores.keys()].map(close)).then(() => exit(0)),
})

async function answer({ args, id, method, options, path }: CoreCall): Promise<CoreAnswer> {
  try {
    const opening = cores.get(id) ?? open(path, options)
    cores.set(id, opening)
    opening.catch(() => cores.delete(id))
    const core = await opening
    const result: unknown = await Reflect.apply(core[method], core, args)
    // The result of `verifyFullyRemote` refers to the hypercore object, and cannot be sent to the calling process. It
    // is not needed, because the method throws if a proof is wrong.
    const isInternal = method === 'verifyFullyRemote'
    return { result: isInternal ? undefined : result, key: core.key, length: core.length }
  } catch (error) {
    const { code, message, path: file } = error as NodeJS.ErrnoException
    return { error: { code, message, path: file } }
  }
}

/**
 * Opens a core. Without `allowBackup` hypercore refuses a folder that was moved or restored, because the same core
 * might be continued twice. That cannot happen here: a core has one writer for one start of the peer, and the data
 * folder has a lock.
 */
async function open(path: string, options: HypercoreOptions): Promise<Core> {
  const storage = Core.defaultStorage(path, { allowBackup: true, writeBufferSize: WRITE_BUFFER_BYTES })
  const core = new Core(storage, options)
  try {
    await core.ready()
  } catch (error) {
    // After a failure, hypercore leaves its storage open and locked.
    await storage.close().catch(() => {})
    throw error
  }
  await removeDebugLogs(join(path, 'db')).catch(() => {})
  return core
}

/**
 * Deletes RocksDB's debug logs. RocksDB logs 40 KB of options whenever it opens, and keeps a thousand such files. A
 * file that is deleted at once never reaches the disk.
 */
async function removeDebugLogs(folder: string): Promise<void> {
  for (const name of await readdir(folder)) if (/^LOG(\.old\.\d+)?$/.test(name)) await rm(join(folder, name))
}

async function close(id: number): Promise<void> {
  const opening = cores.get(id)
  cores.delete(id)
  await (await opening)?.close()
}
