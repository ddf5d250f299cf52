/** `godwit vm exec`: runs a command in a guest, through its QEMU agent. */
import { humanBytes } from '../../../protocols/wording/amounts.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import { EXEC_INPUT_BYTES_MAX } from '../../../protocols/limits.ts'
import { INTERRUPTED, SIGNALLED, usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { askForTicket, lostPeer, visit } from './visit.ts'
import type { GuestControl } from '../../../protocols/guest/stream.ts'

type Result = Extract<GuestControl, { kind: 'exit' }>
type End = Result | { readonly failure: GodwitError | undefined } | { readonly interrupted: true }

/** The time after which a note says that the command waits for input. A script's standard input may never end. */
const WAITING_MS = 3_000
const WAITING = 'waiting for the end of standard input; a command that needs none: add </dev/null'

/**
 * Runs a command in the guest, and returns its exit status.
 * @param words The command and its arguments. A single word with blanks is a line for the guest's shell.
 */
export async function runExec(session: Session, words: readonly string[]): Promise<number> {
  const [line = ''] = words
  const command = words.length === 1 && /\s/.test(line) ? ['/bin/sh', '-c', line] : words
  const input = await readInput(session)
  const ticket = await askForTicket(session, 'vm.exec', { command, sidecar: session.text('sidecar') })
  const { io, timeoutMs } = session
  const parts = { out: [] as Uint8Array[], err: [] as Uint8Array[] }
  const ended = Promise.withResolvers<End>()
  const ignore = io.onInterrupt(() => ended.resolve({ interrupted: true }))
  const late = new GodwitError({ code: 'TIMEOUT', what: line, afterMs: timeoutMs })
  const timer = setTimeout(() => ended.resolve({ failure: late }), timeoutMs)
  const stream = await visit(session, ticket, {
    data(bytes, isError) {
      parts[isError ? 'err' : 'out'].push(Uint8Array.from(bytes))
      stream.used(bytes.length)
    },
    control(message) {
      if (message.kind === 'exit') ended.resolve(message)
    },
    closed: (failure) => ended.resolve({ failure }),
  })
  stream.write(input)
  stream.end()
  const end = await ended.promise
  clearTimeout(timer)
  ignore()
  stream.close()
  if ('interrupted' in end) {
    session.note(`${line} goes on in ${ticket.vm}, unless that is a container on its host's kernel`)
    return INTERRUPTED
  }
  if ('failure' in end) throw end.failure ?? (await lostPeer(session, ticket))
  const stdout = Buffer.concat(parts.out)
  const stderr = Buffer.concat(parts.err)
  const { code, isCut = false, signal } = end
  if (isCut) session.note(`warning: the end of the output is missing: a guest agent keeps the first 16 MiB`)
  if (session.isText) {
    write(session, 'out', stdout)
    write(session, 'err', stderr)
  } else {
    const item = {
      exitCode: code,
      signal: signal ?? null,
      stdout: stdout.toString('utf8'),
      stderr: stderr.toString('utf8'),
      isCut,
    }
    await session.showItem('exec', item)
  }
  return signal === undefined ? code & 0xff : SIGNALLED + signal
}

/** Writes the guest's output unchanged, because it may be binary, such as an archive. */
function write({ io }: Session, stream: 'out' | 'err', bytes: Uint8Array): void {
  if (bytes.length === 0) return
  if (io.bytes !== undefined) io.bytes(stream, bytes)
  else process[stream === 'out' ? 'stdout' : 'stderr'].write(bytes)
}

async function readInput(session: Session): Promise<Uint8Array> {
  const { io, timeoutMs } = session
  if (io.stdinTty) return new Uint8Array(0)
  const waiting = setTimeout(() => session.note(WAITING), WAITING_MS)
  const silent = io.sleep(timeoutMs).then(() => {
    throw new GodwitError({ code: 'TIMEOUT', what: 'standard input', afterMs: timeoutMs })
  })
  // The timeout may fire long after the input has ended, and must not become an unhandled rejection.
  silent.catch(() => {})
  const input = await Promise.race([io.readAll(EXEC_INPUT_BYTES_MAX), silent])
  clearTimeout(waiting)
  return (
    input ??
    usage(`standard input is longer than the ${humanBytes(EXEC_INPUT_BYTES_MAX)} that a guest agent takes`)
  )
}
