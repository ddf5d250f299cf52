/**
 * Tracks, on a VM's host, whether the standby could start the VM. The standby is polled
 * (node/features/moves/start-here.ts), because its ports, bridges and images change without an entry in any log.
 */
import { hash } from 'node:crypto'
import type { Clock } from '../../../../protocols/clock.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import type { HostFacts } from '../../../observation/history/host-facts.ts'
import type { Answer } from '../../../rpc/operations.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import type { UserDataFiles } from '../../../vm/user-data/user-data-files.ts'

/**
 * The interval at which a VM's standby is polled. The VM may stay armed for automatic takeover for this long after its
 * standby has lost something that it needs to start the VM.
 */
const ASK_MS = 3_000

type Machine = { readonly boot: string; readonly host: Pick<HostFacts, 'addresses'> }
type Ports = Machine & {
  readonly clock: Clock
  readonly rpc: Pick<Rpc, 'call'>
  readonly userData: Pick<UserDataFiles, 'get'>
}

/** Returns a fingerprint that is equal for two peers that share the network ports of one machine. */
export const networkOf = ({ boot, host }: Machine): string =>
  hash('sha256', JSON.stringify([boot, host.addresses()]))

export class Readiness {
  readonly #ports: Ports
  readonly #vm: VmId
  /**
   * Each host's last answer to whether it could start the VM. Answers of earlier standbys are kept, so that the
   * synchronous copy does not alternate between two hosts that cannot start the VM.
   */
  readonly #answers = new Map<PeerId, Answer<'pair.prepare'>>()
  #dueMs = 0

  constructor(ports: Ports, vm: VmId) {
    this.#ports = ports
    this.#vm = vm
  }

  /** Returns a host's last answer to whether it could start the VM, if it has answered. */
  of(host: PeerId): Answer<'pair.prepare'> | undefined {
    return this.#answers.get(host)
  }

  /**
   * Polls the standby if the next poll is due. A silent standby is not handled here, because the lease renewals detect
   * it.
   */
  ask(standby: PeerId): void {
    const { clock, rpc, userData } = this.#ports
    if (clock.nowMs() < this.#dueMs) return
    this.#dueMs = Infinity
    userData.get(this.#vm, (read) => {
      const digest = read.ok && read.value !== undefined && { userData: hash('sha256', read.value) }
      rpc.call(
        standby,
        'pair.prepare',
        { vm: this.#vm, network: networkOf(this.#ports), ...digest },
        (told) => {
          this.#dueMs = clock.nowMs() + ASK_MS
          if (told.ok) this.#answers.set(standby, told.value)
        },
      )
    })
  }
}
