/** Tries the checks of a guest (node/vm/check-text.ts) once, on its host: for its health, after a move, and in a drill. */
import type { Clock } from '../../../protocols/clock.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { all, firstFound, orAfter } from '../../base/tasks.ts'
import { type Guest, guestAddresses, type GuestAddresses } from './addresses.ts'
import type { CommandResult, GuestPort, ServerAddress } from '../guest-port.ts'
import { commandOf, type ServerCheck, serverOf } from '../../vm/check-text.ts'

type Ports = { readonly clock: Clock; readonly guests: GuestPort }

/** The default timeout of each check, long enough for the agent of a busy guest. */
export const TRY_MS = 8_000

/**
 * Redacts the words of a check's command from its output. A shell echoes a command that it cannot run, and a client may
 * echo its arguments.
 */
export function withoutCheck(why: string, check: string): string {
  const status = /^(?:exit status|ended by signal) \S+, /.exec(why)?.[0]
  if (status === undefined) return why
  const words = new Set(check.match(WORD))
  const isOfCheck = (word: string): boolean => words.has(word) || (word.length > 3 && check.includes(word))
  return status + why.slice(status.length).replace(WORD, (word) => (isOfCheck(word) ? '***' : word))
}

const WORD = /[\p{L}\p{N}]+/gu

/** Runs all checks once. For each check, `done` gets the reason for its failure, or an empty string if it passed. */
export function tryChecks(
  { clock, guests }: Ports,
  guest: Guest,
  checks: readonly string[],
  done: (results: string[]) => void,
  timeoutMs = TRY_MS,
): void {
  const run = (check: string, end: (why: string) => void): void => {
    const server = serverOf(check)
    if (server === undefined) runCommand({ clock, guests }, guest, check, timeoutMs, end)
    else connect(guests, guest, server, timeoutMs, end)
  }
  all(checks, run, done)
}

function runCommand(
  { clock, guests }: Ports,
  guest: Guest,
  text: string,
  timeoutMs: number,
  end: (why: string) => void,
): void {
  const late = (): void => {
    stop()
    end(`no answer within ${timeoutMs / 1_000} s`)
  }
  const finish = orAfter(clock, timeoutMs, late, end)
  const {
    sidecar,
    words: [path = '', ...args],
  } = commandOf(text, guest.spec.os)
  const command = { path, args, sidecar, input: new Uint8Array(0) }
  const stop = guests.run(guest, command, (outcome) => finish(withoutCheck(whyFailed(outcome), text)))
}

function whyFailed(outcome: Outcome<CommandResult>): string {
  if (!outcome.ok) return describeFailure(outcome.failure)
  const { code, errors, output, signal } = outcome.value
  if (code === 0 && signal === undefined) return ''
  const said = lastLine(errors) || lastLine(output)
  return `${signal === undefined ? `exit status ${code}` : `ended by signal ${signal}`}${said && `, ${said}`}`
}

/** The most characters of a command's output that are quoted in a message for the operator. */
const LINE_LENGTH_MAX = 120

const lastLine = (bytes: Uint8Array): string =>
  (Buffer.from(bytes.subarray(-1_000)).toString().trim().split('\n').at(-1) ?? '')
    .trim()
    .slice(0, LINE_LENGTH_MAX)

function connect(
  guests: GuestPort,
  guest: Guest,
  { path, port }: ServerCheck,
  timeoutMs: number,
  end: (why: string) => void,
): void {
  guestAddresses(guests, guest, '127.0.0.1', (found) => {
    let why = `no port of its host leads to port ${port}, and its agent reports no address`
    const attempt = (server: ServerAddress, next: (accepting: ServerAddress | undefined) => void): void =>
      guests.connect(guest, { ...server, ...(path && { path }) }, timeoutMs, (outcome) => {
        if (!outcome.ok) why = describeFailure(outcome.failure)
        next(outcome.ok ? server : undefined)
      })
    const routed = guest.spec.nics.flatMap(({ network }) =>
      network === undefined ? [] : [{ address: '', network, port, isForward: false }],
    )
    firstFound([...routed, ...serversOf(found, port)], attempt, (accepting) =>
      end(accepting === undefined ? why : ''),
    )
  })
}

/** The most addresses of one guest that are tried. Further addresses usually belong to containers in the guest. */
const ADDRESSES_MAX = 8

/**
 * Returns where to check a guest's port: its port forward, or else the addresses that its agent reports. The neighbour
 * table is not used, because it has an address only after the guest has sent something.
 */
function serversOf({ addresses, forwards }: GuestAddresses, port: number): ServerAddress[] {
  const forward = forwards.find(({ guestPort, protocol }) => guestPort === port && protocol === 'tcp')
  if (forward !== undefined) return [{ address: forward.address, port: forward.port, isForward: true }]
  const reported = addresses.filter(({ source }) => source === 'agent').slice(0, ADDRESSES_MAX)
  return reported.map(({ address }) => ({ address, port, isForward: false }))
}
