/**
 * Keeps the TPM's state and the UEFI variables of a copy as new as its disks, to within a second: without the key that the guest has stored
 * since the copy was made, its disks may be unreadable. The standby asks, one request at a time, so an older state never replaces a newer one.
 */
import { hash } from 'node:crypto'
import type { Clock } from '../../../../protocols/clock.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { type Routine, Runner, waitFor } from '../../../base/routine.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import type { Copies, Copy } from '../../../drivers/pairing.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import { pairOf } from '../../../state/pair-status.ts'
import type { SiteState } from '../../../state/site.ts'
import { ask } from '../../../toolkit/ask.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'

/**
 * The interval at which the standby polls the TPM state. Each request makes the VM's host read 0.5 MiB from its page
 * cache.
 */
const ASK_MS = 1_000

type Ports = {
  readonly clock: Clock
  readonly copies: Copies
  readonly rpc: Pick<Rpc, 'call'>
  readonly site: { readonly state: SiteState }
}

/** Returns the function that the standby calls at each check of its copies, to fetch changed TPM states. */
export function tpmFollower({ clock, copies, rpc, site }: Ports): () => void {
  const runner = new Runner(clock)
  const work = new SingleFlight()
  /** The SHA-256 of the firmware state that each copy has, by the copy's id. */
  const digests = new Map<string, string>()
  let dueMs = 0

  /**
   * Returns the host to poll for the TPM state of a VM's standby copy. A copy whose disks are behind is not updated, so
   * that its TPM state matches its disks.
   */
  const hostOf = (vm: VmId, copy: string): PeerId | undefined => {
    const record = site.state.vms[vm]
    const pair = record && specOf(record).tpm === true ? pairOf(record) : undefined
    return pair?.copy === copy && pair.state !== 'behind' ? record?.host : undefined
  }

  function* follow({ id, vm }: Copy, host: PeerId): Routine {
    const answer = yield* ask({ rpc }, host, 'vm.variables', { name: vm, unless: digests.get(id) })
    if (answer.variables === '' || hostOf(vm, id) !== host) return
    const variables = Buffer.from(answer.variables, 'base64')
    yield* waitFor((done) => copies.keepVariables(vm, id, variables, done))
    digests.set(id, hash('sha256', variables))
  }

  return () => {
    if (clock.nowMs() < dueMs) return
    dueMs = clock.nowMs() + ASK_MS
    const all = copies.all()
    for (const id of digests.keys()) if (!all.some((copy) => copy.id === id)) digests.delete(id)
    for (const copy of all) {
      const host = hostOf(copy.vm, copy.id)
      if (host !== undefined) work.run(copy.vm, (done) => runner.run(follow(copy, host), done))
    }
  }
}
