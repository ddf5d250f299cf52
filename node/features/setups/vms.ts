/** Decides what becomes of each VM of a saved set-up, and which spec it gets here. */
import type { z } from 'zod'
import { siteIdOfVm } from '../../../protocols/ids.ts'
import { type Point, wasOff } from '../../../protocols/points.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { stopOrder } from '../../reconcile/stop-order.ts'
import type { FoundVm } from '../../rpc/call.ts'
import type { Params } from '../../rpc/operations.ts'
import { isTrusted } from '../../state/access/site-rights.ts'
import { fullNameOf, reportedVms } from '../../toolkit/lookup.ts'
import { mayRunAt, UNFINISHED } from '../../vm/restore-bars.ts'
import { settingsOf, withSettings } from '../../vm/settings.ts'
import { withBridges } from '../../vm/spec/bridge-map.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { specOf, writeSpec } from '../../vm/spec/stored-spec.ts'
import { isSameMachine } from '../../vm/twins.ts'
import { isStranded, whyStranded } from '../backups/restore-plan.ts'
import { findPoints, type Found } from '../points/catalog.ts'
import type { Context } from './context.ts'
import { byHand, kept, lost, type Restoring, type Step } from './part.ts'
import { writtenHere } from './parts/rules.ts'
import { vmRecord } from './shapes.ts'

export type SavedVm = {
  readonly id: string
  readonly name: string
  readonly dependsOn: readonly string[]
  readonly record: z.infer<typeof vmRecord> | undefined
  readonly backup: Backup | undefined
  /** A replica at a trusted site of this mesh that is newer than the backup. */
  readonly replica: Found | undefined
  /** The VM that stands for this one in the mesh. */
  readonly live: FoundVm | undefined
  /** What has to happen first, if the mesh still has the VM on a removed host. */
  readonly obstacle: string | undefined
}

/** Returns the VMs of the set-up with their dependencies first, and the steps for the VMs that it no longer has. */
export function* savedVms(
  context: Context,
  { atMs, backups: all, isNewMesh, path, setup }: Restoring,
  only?: string,
): Routine<{ vms: SavedVm[]; deleted: Step[] }> {
  const backups = all.filter(({ volume }) => volume === undefined)
  // A VM on a removed host is tried like a missing one, so that its refusal says how to give it up.
  const { reported = [], stranded = [] } = Object.groupBy(reportedVms(context), (vm) =>
    isStranded(context, vm) ? 'stranded' : 'reported',
  )
  const vms: SavedVm[] = []
  for (const { id, name } of setup.vms.filter((vm) => vm.id === (only ?? vm.id))) {
    const record = yield* setup.read(`vm-${id}`, vmRecord)
    // A VM that has come back before may have backups only under its former id. A fork has another name.
    const backup =
      backups.findLast(({ point }) => point.vm === id) ??
      backups.findLast(({ point }) => isSameMachine(point.vm, id) && point.name === name)
    const twins = reported.filter((vm) => isSameMachine(vm.id, id))
    const live = twins.find((vm) => vm.id === id) ?? twins.find((vm) => vm.name === name) ?? twins[0]
    const described = record ?? backup?.point
    const replica = live || isNewMesh ? undefined : yield* newerReplica(context, id, backup, atMs)
    const former = stranded.find((vm) => vm.id === id)
    const obstacle = former && whyStranded(context, former)
    vms.push({
      id,
      name,
      dependsOn: described ? specOf(described).dependsOn : [],
      record,
      backup,
      replica,
      live,
      obstacle: obstacle && `${obstacle.why}: ${obstacle.next}`,
    })
  }
  const known = [...setup.vms, ...reported]
  const gone = backups.filter(
    ({ point, site }) => site === setup.site && !known.some(({ id }) => isSameMachine(id, point.vm)),
  )
  const deleted = [...new Map(gone.map(({ point }) => [point.vm, point])).values()].map(({ name, vm }) => {
    const why = setup.namesakes.includes(siteIdOfVm(vm))
      ? 'it was at an earlier site of this name, or in a rehearsal'
      : 'it was deleted, or has left the site'
    return byHand('vm', name, `${why}: godwit backup restore ${path} ${vm}`)
  })
  return { vms: stopOrder(vms).toReversed().flat(), deleted }
}

function* newerReplica(
  context: Context,
  vm: string,
  backup: Backup | undefined,
  untilMs = Infinity,
): Routine<Found | undefined> {
  const found = yield* attempt(findPoints(context, vm, false))
  const newest = (found.ok ? found.value.points : []).findLast(
    ({ atMs, holders }) =>
      atMs <= untilMs && holders.some(({ peer }) => isTrusted(context.agreement.mesh.state, peer)),
  )
  return newest && newest.atMs > (backup?.point.atMs ?? 0) ? newest : undefined
}

export function stepOf(vm: SavedVm, restoring: Restoring): Step {
  const { backup, live, name, record, replica } = vm
  if (live !== undefined) return kept('vm', name, `the mesh has it as ${fullNameOf(live)}`)
  if (backup === undefined && replica !== undefined)
    return byHand(
      'vm',
      name,
      `it has no backup here, but a replica: godwit vm restore ${vm.id} --point ${replica.id}`,
    )
  if (backup === undefined) return lost('vm', name, 'it has no backup here')
  const notes = [
    vm.obstacle,
    replica !== undefined && 'it comes from a replica, which is newer than its backup',
    heldAt(vm, restoring).length > 0 &&
      `it stays off until godwit site release, because it may run at ${heldAt(vm, restoring).join(', ')}`,
    record?.hasSecrets === true &&
      record.secrets === undefined &&
      "its secrets were not sealed for an owner's key",
  ]
  const from = new Date((replica ?? backup.point).atMs).toISOString()
  return { kind: 'vm', name, action: 'restore', from, note: notes.filter(Boolean).join('; ') }
}

export const shouldRun = ({ backup, record }: SavedVm): boolean =>
  record === undefined ? backup !== undefined && !wasOff(backup.point) : record.wanted === 'running'

/** Returns the sites at which the VM may run without this mesh knowing. Without a record of the VM, any site may have it. */
const heldAt = ({ record }: SavedVm, { isNewMesh, setup }: Restoring): readonly string[] =>
  isNewMesh ? (record?.elsewhere ?? setup.otherSites) : []

/**
 * Returns the spec with which a VM is created. The hardware is that of the point, because the disks were made for it.
 * The other settings and the NICs are the newest, because older ones may be more open.
 */
export function specHere(
  context: Context,
  vm: SavedVm,
  point: Point,
  restoring: Restoring,
  { bridges, pools = {} }: Pick<Params<'setup.restore-vm'>, 'bridges' | 'pools'>,
): string {
  const newest = specOf(vm.record ?? point)
  const { pool: _, ...merged } = specOf({ spec: withSettings(point, settingsOf(newest)) ?? point.spec })
  const { nics, pool } = newest
  const held = heldAt(vm, restoring)
  const spec: VmSpec = {
    ...merged,
    name: vm.name,
    nics,
    ...(pool !== undefined && { pool: Object.hasOwn(pools, pool) ? pools[pool] : pool }),
    ...(merged.protect && { protect: writtenHere(context, merged.protect, restoring) }),
    barred:
      merged.barred ?? (held.length > 0 ? mayRunAt(held, shouldRun(vm) ? 'running' : 'stopped') : UNFINISHED),
  }
  return withBridges({ spec: writeSpec(spec) }, bridges)
}
