/** Asks the guests on a macvlan or macvtap for their addresses, so that every program of their host reaches them. */
import { everyOnBeat } from '../../../protocols/beat.ts'
import type { Timer } from '../../../protocols/clock.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { macOf } from '../../vm/mac.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import type { GuestPort } from '../guest-port.ts'
import { mayBeGuest, ownAddresses } from './guest-server.ts'
import { routeToGuest } from './lan-shim.ts'

const ROUND_MS = 5_000
/** A guest whose address is known is asked only in one of this many rounds. */
const KNOWN_ROUNDS = 12
/** A guest is forgotten after this many rounds without an address. It has then ended, or tells none. */
const SILENT_ROUNDS_MAX = 120

type Followed = { readonly name: string; readonly macs: readonly string[]; pause: number; silence: number }

export class LanRoutes {
  readonly #port: Pick<GuestPort, 'addresses'>
  readonly #guests = new Map<VmId, Followed>()
  readonly #timer: Timer

  constructor(port: Pick<GuestPort, 'addresses'>) {
    this.#port = port
    this.#timer = everyOnBeat(ROUND_MS, () => this.#guests.forEach((guest, id) => this.#ask(id, guest)))
  }

  follow(vm: VmId, { name, nics }: VmSpec): void {
    const macs = nics.flatMap(({ kind, mac }, at) =>
      kind === 'lan' ? (mac ?? macOf(vm, at)).toLowerCase() : [],
    )
    this.#guests.set(vm, { name, macs, pause: 0, silence: 0 })
  }

  #ask(id: VmId, guest: Followed): void {
    if (guest.pause-- > 0) return
    guest.pause = Infinity
    this.#port.addresses({ id, name: guest.name }, guest.macs, (found) => {
      const addresses = (found.ok ? found.value : []).filter(
        ({ address }) => !address.includes(':') && mayBeGuest(address, ownAddresses()),
      )
      guest.pause = addresses.length > 0 ? KNOWN_ROUNDS : 0
      guest.silence = addresses.length > 0 ? 0 : guest.silence + 1
      if (guest.silence > SILENT_ROUNDS_MAX && this.#guests.get(id) === guest) this.#guests.delete(id)
      for (const { address } of addresses.slice(0, guest.macs.length)) void routeToGuest(address)
    })
  }

  close(): void {
    this.#timer.cancel()
  }
}
