/**
 * Starts Godwit with breakpoints. `atStep` halts the whole peer when the file `armed` in its folder `<name>.steps` names the next step,
 * renames the file to `reached`, and goes on once that is gone. Every step is noted in `trace`. JavaScript, because Node loads it before everything else.
 */
import { appendFileSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { enableCompileCache } from 'node:module'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { plantWhileLoading } from '../../simulator/planted/while-loading.ts'
import { BREAKPOINTS } from './breakpoints.ts'

/** After this a harness that is gone no longer halts the peer. */
const HALT_MS = 30_000
const POLL_MS = 2

if (process.argv.includes('up')) {
  const config = process.argv[process.argv.indexOf('--config') + 1]
  const folder = config.replace(/yaml$/, 'steps')
  const [armed, reached, trace] = ['armed', 'reached', 'trace'].map((name) => join(folder, name))
  mkdirSync(folder, { recursive: true })
  const clock = new Int32Array(new SharedArrayBuffer(4))
  globalThis.atStep = (step) => {
    const name = nameOf(step)
    appendFileSync(trace, `${new Date().toISOString()} ${name}\n`)
    if (!existsSync(armed) || readFileSync(armed, 'utf8') !== name) return
    renameSync(armed, reached)
    const end = performance.now() + HALT_MS
    while (existsSync(reached) && performance.now() < end) Atomics.wait(clock, 0, 0, POLL_MS)
  }
  const guests = new Map()
  globalThis.atStep.connected = (path, execute) => guests.set(path, execute)
  // Answers what QEMU says to some commands, which leftovers.ts asks.
  const questions = join(folder, 'qemu.sock')
  rmSync(questions, { force: true })
  const answer = async (socket) => {
    const { vm, commands } = await json(socket)
    const [, execute] = [...guests].findLast(([path]) => path.includes(vm)) ?? []
    const answers = await Promise.all(commands.map((command) => execute?.(command))).catch(String)
    socket.end(JSON.stringify(answers))
  }
  const server = createServer(
    { allowHalfOpen: true },
    (socket) => void answer(socket).catch(() => socket.destroy()),
  )
  server.listen(questions).unref()
  plantWhileLoading(BREAKPOINTS)
}

const nameOf = (step) => {
  if (typeof step === 'string') return step
  const { kind, action, message } = step
  return [kind, step.step, action, message?.kind].filter(Boolean).join(' ')
}
// Breakpoints are planted in the sources, and the launcher would run the bundle.
enableCompileCache(join(import.meta.dirname, '../../node_modules/.cache/godwit'))
await import('../../node/main.ts')
