/**
 * Moves serial logs along with their VMs. A host that starts or shows a VM from another host asks the connected peers
 * for the end of the VM's log. The previous host keeps that in memory, because it deletes the VM's files after the
 * move.
 */
import { zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import type { Epoch } from '../../../protocols/epoch.ts'
import { guestLogAnswer, guestLogAsk, PROTOCOL } from '../../../protocols/guest/messages.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { GUEST_LOG_CARRIED_BYTES_MAX, GUEST_LOGS_LEFT_MAX, REQUEST_MS } from '../../../protocols/limits.ts'
import { type Done, ok } from '../../../protocols/outcome.ts'
import type { Transport } from '../../../protocols/transport.ts'
import { setNewest } from '../../base/collections.ts'
import { firstFound } from '../../base/tasks.ts'
import type { GuestPort } from '../guest-port.ts'

type Ports = {
  readonly transport: Transport
  readonly guests: GuestPort
  /** This host's name, for the note in a serial log that has moved with its VM. */
  readonly name: string
  readonly wallMs: () => number
}

const NOTHING = new Uint8Array(0)

export class MovedLogs {
  readonly #ports: Ports
  /**
   * The compressed logs of VMs that have left, oldest first. `to` is the host that has fetched a log. No other host
   * gets that log, because after a further move `to` has a newer one.
   */
  readonly #left = new Map<VmId, { readonly log: Uint8Array; to?: PeerId }>()
  readonly #fetching = new Map<VmId, (() => void)[]>()

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** Saves the end of a VM's log in memory. It is called before the VM's files are deleted on this host. */
  keep(vm: VmId, done: () => void): void {
    this.#read(vm, (log) => {
      if (log.length > 0) setNewest(this.#left, vm, { log }, GUEST_LOGS_LEFT_MAX)
      done()
    })
  }

  /** Fetches the VM's serial log from its earlier host. Calls `done` once the log is here or is known to be unavailable. */
  fetch(vm: VmId, epoch: Epoch, done: () => void): void {
    if (!hasMoved(epoch)) return done()
    const waiting = this.#fetching.get(vm)
    if (waiting !== undefined) return void waiting.push(done)
    this.#fetching.set(vm, [done])
    const end = (): void => {
      const all = this.#fetching.get(vm) ?? []
      this.#fetching.delete(vm)
      for (const each of all) each()
    }
    this.#ports.guests.hasEarlierLog(vm, (outcome) => {
      if (!outcome.ok || outcome.value) return end()
      this.#ask(vm, (log) => this.#ports.guests.putEarlierLog(vm, log, end))
    })
  }

  /**
   * Answers another host's request for a VM's log.
   * @throws GodwitError FRAME_INVALID
   */
  answer(from: PeerId, frame: Uint8Array, reply: Done<Uint8Array>): void {
    const { vm } = guestLogAsk.decode(frame)
    const say = (log: Uint8Array): void => reply(ok(guestLogAnswer.encode({ host: this.#ports.name, log })))
    // The log files are preferred to the saved log, because they are newer if the VM has returned to this host.
    this.#read(vm, (log) => {
      const left = this.#left.get(vm)
      if (log.length > 0 || left === undefined || (left.to ?? from) !== from) return say(log)
      left.to = from
      say(left.log)
    })
  }

  /** Asks the connected peers for a VM's log. Only the host that the VM has left answers with a log. */
  #ask(vm: VmId, done: (log: Uint8Array) => void): void {
    const { transport, wallMs } = this.#ports
    const ask = (peer: PeerId, found: (log: Uint8Array | undefined) => void): void =>
      transport.request(peer, PROTOCOL, guestLogAsk.encode({ vm }), REQUEST_MS, (outcome) => {
        const answer = outcome.ok ? readAnswer(outcome.value) : undefined
        if (answer === undefined || answer.log.length === 0) return found(undefined)
        const moved = `\r\n[godwit: moved here from ${answer.host}, ${new Date(wallMs()).toISOString()}]\r\n`
        found(Buffer.concat([answer.log, Buffer.from(moved)]))
      })
    firstFound(transport.connected(), ask, (log) => done(log ?? NOTHING))
  }

  #read(vm: VmId, done: (compressed: Uint8Array) => void): void {
    this.#ports.guests.log(vm, '', (outcome) => {
      const text = outcome.ok ? outcome.value.text : ''
      const bytes = Buffer.from(text).subarray(-GUEST_LOG_CARRIED_BYTES_MAX)
      done(bytes.length === 0 ? NOTHING : zstdCompressSync(bytes))
    })
  }
}

/**
 * Returns whether a VM may have had another host. If the counters in its epoch for its site (`home`) and its host
 * (`placement`) have their first values, the VM is still where it was created.
 */
const hasMoved = ([, home, , placement]: Epoch): boolean => home > 1 || placement > 1

function readAnswer(frame: Uint8Array): { host: string; log: Uint8Array } | undefined {
  try {
    const { host, log } = guestLogAnswer.decode(frame)
    const maxOutputLength = GUEST_LOG_CARRIED_BYTES_MAX
    return { host, log: log.length === 0 ? NOTHING : zstdDecompressSync(log, { maxOutputLength }) }
  } catch {
    return undefined
  }
}
