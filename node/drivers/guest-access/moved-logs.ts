/**
 * Serial logs that go with their VMs: a host that starts or shows a VM which came from another host asks the connected peers for the end
 * of its log. The host that it left keeps that in memory, because the files of a VM are deleted when it has left.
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
  /** This host, for people. */
  readonly name: string
  readonly wallMs: () => number
}

const NOTHING = new Uint8Array(0)

export class MovedLogs {
  readonly #ports: Ports
  /**
   * Compressed, of VMs that have left; the oldest first. `to`: the host that has got it. When the VM moves on from there, that host has
   * a newer one, so this is not given to the next.
   */
  readonly #left = new Map<VmId, { readonly log: Uint8Array; to?: PeerId }>()
  readonly #fetching = new Map<VmId, (() => void)[]>()

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** Called before the files of a VM are deleted on this host. */
  keep(vm: VmId, done: () => void): void {
    this.#read(vm, (log) => {
      if (log.length > 0) setNewest(this.#left, vm, { log }, GUEST_LOGS_LEFT_MAX)
      done()
    })
  }

  /** `done` once the log of the VM's earlier host is here, or cannot be had. */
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

  /** @throws GodwitError FRAME_INVALID */
  answer(from: PeerId, frame: Uint8Array, reply: Done<Uint8Array>): void {
    const { vm } = guestLogAsk.decode(frame)
    const say = (log: Uint8Array): void => reply(ok(guestLogAnswer.encode({ host: this.#ports.name, log })))
    // Where the VM has come back, its files are newer.
    this.#read(vm, (log) => {
      const left = this.#left.get(vm)
      if (log.length > 0 || left === undefined || (left.to ?? from) !== from) return say(log)
      left.to = from
      say(left.log)
    })
  }

  /** Only the host that the VM has left answers with a log. */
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

/** A VM that was placed once only is where it was created. */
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
