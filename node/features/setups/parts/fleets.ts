/**
 * The fleets in a set-up. Each has a record of its own (../records.ts), from which the command publishes a revision if
 * the mesh needs one. A fleet begins held at a site that awaits its restore, so it creates no blank VMs meanwhile.
 */
import { z } from 'zod'
import { refuse } from '../../../../protocols/outcome.ts'
import { poll, type Routine, sleep } from '../../../base/routine.ts'
import { placedIn, userDataOfTarget } from '../../../state/fleets/fleet-vms.ts'
import { fleetNamed } from '../../../state/fleets/mesh-fleets.ts'
import { fleetAt } from '../../../state/fleets/site-fleets.ts'
import { askHere } from '../../../toolkit/ask.ts'
import { wantedAtRelease } from '../../../vm/restore-bars.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { splitSealed } from '../../../vm/user-data/sealed-user-data.ts'
import type { Context } from '../context.ts'
import { openedHere } from '../opened-here.ts'
import { byHand, kept, part, type Restoring, type Step, toRestore } from '../part.ts'

/** The time in which the site's leader reads a revision that was just published. */
const TARGET_MS = 60_000
const LOOK_MS = 1_000

const savedFleet = z.object({
  name: z.string(),
  vms: z.array(z.string()),
  isHeld: z.boolean(),
  isOfHosts: z.boolean(),
})
type SavedFleet = z.infer<typeof savedFleet>

export const FLEETS = part({
  phase: 'after',
  shape: z.array(savedFleet),
  capture: ({ agreement: { mesh, site } }) =>
    Object.values(site.state.fleets ?? {})
      .filter(({ head }) => head.target?.isPruned === false)
      .map((fleet) => ({
        name: fleet.name,
        vms: placedIn(site.state, fleet).map(({ vm }) => vm.name),
        isHeld: fleet.head.isHeld,
        isOfHosts: fleetNamed(mesh.state, fleet.name)?.isOfHosts === true,
      })),
  *steps(context, saved, restoring) {
    const steps: Step[] = []
    for (const fleet of saved) steps.push(yield* stepOf(context, fleet, restoring))
    return steps
  },
})

function* stepOf(context: Context, fleet: SavedFleet, restoring: Restoring): Routine<Step> {
  const { name } = fleet
  const isListed = fleetNamed(context.agreement.mesh.state, name) !== undefined
  if (!isListed && !restoring.isNewMesh) return kept('fleet', name, 'the mesh has deleted it')
  if (fleet.isOfHosts)
    return isListed
      ? kept('fleet', name)
      : byHand('fleet', name, 'it needs a signature: godwit apply with its files')
  if (!isBack(context, fleet, restoring)) return toRestore('fleet', name, '', () => takeBack(context, fleet))
  if (yield* opensSecrets(context, name)) return kept('fleet', name)
  return toRestore('fleet', name, 'its secrets are sealed for the new hosts', () =>
    awaitSecrets(context, name),
  )
}

/** Whether this host can open a fleet's secrets. A spare cannot, if they were sealed only for the host that it replaces. */
function* opensSecrets(context: Context, name: string): Routine<boolean> {
  const [envelope] = splitSealed(userDataOfTarget(fleetAt(context.agreement.site.state, name))).envelopes
  return envelope === undefined || (yield* openedHere(context, envelope)) !== undefined
}

/** Waits until the site has the revision that the command has published with those secrets. */
function* awaitSecrets(context: Context, name: string): Routine {
  for (let waitedMs = 0; !(yield* opensSecrets(context, name)); waitedMs += LOOK_MS) {
    if (waitedMs >= TARGET_MS) refuseUnpublished(name)
    yield* sleep(LOOK_MS)
  }
}

const refuseUnpublished = (name: string): never =>
  refuse({
    code: 'NOT_FOUND',
    what: 'revision for this site of fleet',
    name,
    check: `godwit fleet status ${name}`,
  })

/** A site that has written the set-up itself still has the fleet, unless a spare had to start with an empty log. */
function isBack({ agreement, config }: Context, { name, vms }: SavedFleet, { setup }: Restoring): boolean {
  const { head, members } = fleetAt(agreement.site.state, name)
  if (setup.siteId === config.identity.site) return members.length > 0 || vms.length === 0
  return members.length > 0 && !head.isHeld
}

/** Gives the restored VMs to their fleet. It stays held while one of them is missing or must stay off. */
function* takeBack(context: Context, { isHeld, name, vms: names }: SavedFleet): Routine<string | undefined> {
  const { site } = context.agreement
  if (!(yield* poll(TARGET_MS, () => fleetAt(site.state, name).head.target))) refuseUnpublished(name)
  const vms = Object.values(site.state.vms).filter((vm) => names.includes(vm.name))
  if (vms.length > 0) yield* askHere(context, 'fleet.order', { name, order: 'take-back', dryRun: false })
  const isWhole = vms.length === names.length && vms.every((vm) => specOf(vm).barred === undefined)
  const order = isHeld || !isWhole ? 'hold' : 'resume'
  yield* askHere(context, 'fleet.order', { name, order, dryRun: false })
  if (order === 'resume') return undefined
  if (!isHeld && vms.some((vm) => wantedAtRelease(specOf(vm).barred)))
    return 'it is held here until godwit site release'
  const why = isHeld ? 'as it was' : 'because a VM of it has not come back, or must stay off'
  return `it is held here, ${why}; to let it go on: godwit fleet resume ${name} --site ${context.config.identity.siteName}`
}
