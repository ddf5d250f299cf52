/**
 * Hypercores that run in a child process (core-process.ts). hypercore and its native libraries take 15 MiB and cannot
 * be unloaded, and an idle peer has no events.
 *
 *   none ──a call──▶ running ──IDLE_MS without a call, or a crash──▶ none
 *
 * A core outlives the process: the next process opens it again. Invariant: one process at a time, because a folder can
 * be open only once.
 */
import type Hypercore from 'hypercore'
import type { HypercoreOptions } from 'hypercore'
import { Child } from '../files/workers/child.ts'
import type { CoreAnswer, CoreCall, Method } from './core-process.ts'

const PROGRAM = new URL('core-process.ts', import.meta.url)
/**
 * How long hypercore's process stays when idle. Events come in bursts, and are copied to other peers within seconds.
 * Starting the process takes 0.3 s of CPU.
 */
const IDLE_MS = 30_000

let child: Child | undefined
let lastId = 0

export async function openCore(
  path: string,
  first: HypercoreOptions = { createIfMissing: false },
): Promise<Hypercore> {
  const id = ++lastId
  let options = first
  const remote =
    (method: Method) =>
    async <T>(...args: unknown[]): Promise<T> => {
      const answer = await call<CoreAnswer>('core', { id, path, options, method, args } satisfies CoreCall)
      if ('error' in answer) throw Object.assign(new Error(answer.error.message), answer.error)
      Object.assign(core, { key: answer.key, length: answer.length })
      return answer.result as T
    }
  const core: Hypercore = {
    key: Buffer.alloc(0),
    length: 0,
    ready: remote('ready'),
    append: remote('append'),
    get: remote('get'),
    has: remote('has'),
    clear: remote('clear'),
    treeHash: remote('treeHash'),
    proof: remote('proof'),
    applyProof: remote('applyProof'),
    verifyFullyRemote: remote('verifyFullyRemote'),
    setUserData: remote('setUserData'),
    getUserData: remote('getUserData'),
    close: async () => void (await (child?.isEnding ? child.exited : child?.calls.call('close', id))),
  }
  await core.ready()
  // Reopening must not create the hypercore, or a hypercore whose folder was deleted meanwhile would silently start
  // again empty.
  options = { ...first, createIfMissing: false }
  return core
}

/** Returns the key of a hypercore whose only signer is `publicKey`. */
export const coreKeyOf = (publicKey: Uint8Array): Promise<Buffer> => call('key', publicKey)

async function call<T>(method: string, params: unknown): Promise<T> {
  if (child?.isEnding) await child.exited
  if (child?.isEnding !== false) child = new Child({ file: PROGRAM, idleMs: IDLE_MS, errorOf })
  return child.calls.call(method, params)
}

const errorOf = (why: string): Error => new Error(`the process of the journal has ended: ${why}`)
