/**
 * What `vm move --check` asks of a guest, tried once on its host: `tcp:5432` for a server that accepts connections, or any other text
 * for a command that the guest's shell runs through its agent.
 *
 * A command may hold a password, and viewers read events and jobs. So no text for people has it: `nameOfCheck` stands for it.
 */
import type { Clock } from '../../protocols/clock.ts'
import { describeFailure } from '../../protocols/errors.ts'
import type { Outcome } from '../../protocols/outcome.ts'
import { all, firstFound, orAfter } from '../base/tasks.ts'
import { type Guest, guestAddresses, type GuestAddresses } from './addresses.ts'
import type { CommandResult, GuestPort, ServerAddress } from '../drivers/guest-port.ts'

type Ports = { readonly clock: Clock; readonly guests: GuestPort }

/** For each check, agents of busy guests included. */
export const TRY_MS = 8_000

export const isCommand = (check: string): boolean => !check.startsWith('tcp:')

/** Undefined if it is not a TCP check, or has no valid port. */
function portOf(check: string): number | undefined {
  const port = Number(/^tcp:(\d{1,5})$/.exec(check)?.[1])
  return port >= 1 && port <= 65_535 ? port : undefined
}

export const isCheck = (text: string): boolean =>
  text.trim() !== '' && (isCommand(text) || portOf(text) !== undefined)

/** `index`: its place among all checks of the move. */
export const nameOfCheck = (check: string, index: number): string =>
  isCommand(check) ? `command ${index + 1}` : check

/** Hides the words of a command in the line that it has printed: a shell repeats what it cannot run, a client its arguments. */
export function withoutCheck(why: string, check: string): string {
  const status = /^(?:exit status|ended by signal) \S+, /.exec(why)?.[0]
  if (status === undefined) return why
  const words = new Set(check.match(WORD))
  const isOfCheck = (word: string): boolean => words.has(word) || (word.length > 3 && check.includes(word))
  return status + why.slice(status.length).replace(WORD, (word) => (isOfCheck(word) ? '***' : word))
}

const WORD = /[\p{L}\p{N}]+/gu

/** `done` gets for each check why it failed, or an empty text. */
export function tryChecks(
  { clock, guests }: Ports,
  guest: Guest,
  checks: readonly string[],
  done: (results: string[]) => void,
): void {
  const run = (check: string, end: (why: string) => void): void => {
    const port = portOf(check)
    if (port === undefined) runCommand({ clock, guests }, guest, check, end)
    else connect(guests, guest, port, end)
  }
  all(checks, run, done)
}

function runCommand({ clock, guests }: Ports, guest: Guest, text: string, end: (why: string) => void): void {
  const late = (): void => {
    stop()
    end(`no answer within ${TRY_MS / 1_000} s`)
  }
  const finish = orAfter(clock, TRY_MS, late, end)
  const command = { path: '/bin/sh', args: ['-c', text], input: new Uint8Array(0) }
  const stop = guests.run(guest, command, (outcome) => finish(withoutCheck(whyFailed(outcome), text)))
}

function whyFailed(outcome: Outcome<CommandResult>): string {
  if (!outcome.ok) return describeFailure(outcome.failure)
  const { code, errors, output, signal } = outcome.value
  if (code === 0 && signal === undefined) return ''
  const said = lastLine(errors) || lastLine(output)
  return `${signal === undefined ? `exit status ${code}` : `ended by signal ${signal}`}${said && `, ${said}`}`
}

/** In a sentence for the operator. */
const LINE_LENGTH_MAX = 120

const lastLine = (bytes: Uint8Array): string =>
  (Buffer.from(bytes.subarray(-1_000)).toString().trim().split('\n').at(-1) ?? '')
    .trim()
    .slice(0, LINE_LENGTH_MAX)

function connect(guests: GuestPort, guest: Guest, port: number, end: (why: string) => void): void {
  guestAddresses(guests, guest, '127.0.0.1', (found) => {
    let why = `no port of its host leads to port ${port}, and its agent reports no address`
    const attempt = (server: ServerAddress, next: (accepting: ServerAddress | undefined) => void): void =>
      guests.connect(guest, server, TRY_MS, (outcome) => {
        if (!outcome.ok) why = describeFailure(outcome.failure)
        next(outcome.ok ? server : undefined)
      })
    firstFound(serversOf(found, port), attempt, (accepting) => end(accepting === undefined ? why : ''))
  })
}

/** Addresses of one guest that are tried; more are of containers in it. */
const ADDRESSES_MAX = 8

/** A port forward where there is one, else the addresses that its agent reports. A host learns others only when the guest has sent something. */
function serversOf({ addresses, forwards }: GuestAddresses, port: number): ServerAddress[] {
  const forward = forwards.find(({ guestPort, protocol }) => guestPort === port && protocol === 'tcp')
  if (forward !== undefined) return [{ address: forward.address, port: forward.port, isForward: true }]
  const reported = addresses.filter(({ source }) => source === 'agent').slice(0, ADDRESSES_MAX)
  return reported.map(({ address }) => ({ address, port, isForward: false }))
}
