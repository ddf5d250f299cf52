/**
 * Hypercores that run in a child process (core-process.ts). hypercore and its native libraries take 15 MiB and cannot be unloaded, and an idle
 * peer has no events.
 *
 *   none ──a call──▶ running ──IDLE_MS without a call, or a crash──▶ none
 *
 * A core outlives the process: the next one opens it again. Invariant: one process at a time, because a folder can be open once.
 */
import { type ChildProcess, fork } from 'node:child_process'
import { extname, join } from 'node:path'
import type Hypercore from 'hypercore'
import type { HypercoreOptions } from 'hypercore'
import { compiledCode } from '../files/compiled-code.ts'
import { type Message, ThreadCalls } from '../files/thread-calls.ts'
import type { CoreAnswer, CoreCall, Method } from './core-process.ts'

const PROGRAM = join(import.meta.dirname, `core-process${extname(import.meta.filename)}`)
/** Events come in bursts, and are copied to other peers within seconds. A start takes 0.3 s of CPU. */
const IDLE_MS = 30_000

let running: ThreadCalls | undefined
let exited: Promise<void> = Promise.resolve()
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
    close: () => running?.call('close', id) ?? exited,
  }
  await core.ready()
  // A core whose folder has gone meanwhile must not begin again unnoticed.
  options = { ...first, createIfMissing: false }
  return core
}

/** The key of a core that one key signs. */
export const coreKeyOf = (publicKey: Uint8Array): Promise<Buffer> => call('key', publicKey)

async function call<T>(method: string, params: unknown): Promise<T> {
  if (running === undefined) await exited
  running ??= start()
  return running.call(method, params)
}

function start(): ThreadCalls {
  const child = fork(PROGRAM, {
    execArgv: ['--max-semi-space-size=2'],
    env: { ...process.env, ...compiledCode() },
    serialization: 'advanced',
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
    // Ctrl-C is for the peer, which then writes its last entries.
    detached: true,
  })
  let idle: NodeJS.Timeout | undefined
  const retire = (): void => {
    running = undefined
    calls.call('exit', undefined).catch(() => {})
  }
  const calls: ThreadCalls = new ThreadCalls(
    {
      // A call that cannot be sent fails when the process has ended.
      send: (message) => void (child.connected && child.send(message, () => {})),
      waits(isWaiting) {
        clearTimeout(idle)
        if (!isWaiting) idle = setTimeout(retire, IDLE_MS).unref()
        keepAliveFor(child, isWaiting)
      },
    },
    {},
  )
  child.on('message', (message: Message) => calls.receive(message))
  exited = new Promise<string>((resolve) => {
    child.on('error', (error) => resolve(error.message))
    child.on('exit', (code, signal) => resolve(signal ?? `exit status ${code}`))
  }).then((why) => {
    clearTimeout(idle)
    running = undefined
    calls.end(new Error(`the process of the journal has ended: ${why}`))
  })
  return calls
}

function keepAliveFor(child: ChildProcess, isNeeded: boolean): void {
  for (const handle of [child, child.channel]) handle?.[isNeeded ? 'ref' : 'unref']()
}
