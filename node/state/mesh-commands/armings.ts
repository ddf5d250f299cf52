/**
 * Commands that arm and disarm a VM for a takeover by another site (protocols/site-leases.ts). A disarming competes
 * with the holder's `vm-recover`, and the first of the two in the log wins.
 */
import { compareHomes, type Epoch } from '../../../protocols/epoch.ts'
import { SITE_FAILOVER } from '../../../protocols/features.ts'
import { peerId, type VmId, vmId } from '../../../protocols/ids.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { ARMING, compareArmings } from '../../../protocols/pairs.ts'
import { meshRow } from '../commands.ts'
import { homeOf, type MeshState } from '../mesh.ts'
import { HOME } from '../access/proposers.ts'
import { generation, generationOf } from '../recovery.ts'

export const ARMINGS = {
  /**
   * Lets `holder` take a VM once its lease has ended. The command has no effect after a disarming with the same number
   * or a higher one, or in another generation of the log, so a proposal that arrives late is harmless.
   */
  'lease-arm': meshRow({ vm: vmId, ...ARMING, holder: peerId, generation })({
    level: SITE_FAILOVER,
    by: HOME,
    uncommitted: 'dropped',
    apply(state, { vm, ...arming }) {
      const known = state.armings?.[vm]
      const isLate = known !== undefined && compareArmings(arming, known) <= 0
      if (isLate || arming.generation !== generationOf(state)) return ok(undefined)
      return record(state, vm, arming)
    },
  }),

  /** Ends the arming with this number and all earlier ones. It fails if the VM has another home by now. */
  'lease-disarm': meshRow({ vm: vmId, ...ARMING })({
    level: SITE_FAILOVER,
    // The holder disarms a VM that it can no longer start, and all of its VMs before its peer stops.
    by: {
      role: 'home',
      allows: (command, proposal) =>
        HOME.allows(command, proposal) || proposal.mesh.armings?.[command.vm]?.holder === proposal.from,
    },
    uncommitted: 'dropped',
    apply(state, { vm, ...arming }) {
      const known = state.armings?.[vm]
      if (known !== undefined && compareArmings(arming, known) < 0) return ok(undefined)
      return record(state, vm, { ...arming, generation: generationOf(state) })
    },
  }),
}

function record(
  state: MeshState,
  vm: VmId,
  arming: NonNullable<MeshState['armings']>[VmId],
): Outcome<undefined> {
  const home = homeOf(state, vm).epoch
  if (compareHomes(arming.epoch, home) !== 0) return ofOtherHome(vm, arming.epoch, home)
  state.armings ??= {}
  state.armings[vm] = arming
  return ok(undefined)
}

const ofOtherHome = (name: VmId, expected: Epoch, found: Epoch): Outcome<never> =>
  failed({
    code: 'STALE',
    what: { say: 'home-of', name },
    expected: expected.join('.'),
    found: found.join('.'),
  })
