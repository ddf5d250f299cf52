/**
 * Keeps the labels of this host's disks (protocols/disk-label.ts). Disks get them from their VM's grant: after a
 * creation, a move, a restore or an update, and once after an upgrade of Godwit. Invariant: a label that contradicts
 * the fleet's record is reported to the site's log, and never overwritten.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Grant } from '../../../storage/records.ts'
import { type Routine, waitFor } from '../../base/routine.ts'
import { isUnexpected, labelsFor, systemLabelOf } from '../../state/disk-labels.ts'
import { membershipOf } from '../../state/fleets/site-fleets.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import type { Context } from './context.ts'

export const DISK_LABELLING: Loop<Context> = {
  name: 'disk-labels',
  on: 'every-peer',
  due: (context) => context.vms.grants().flatMap((grant) => (isDue(context, grant) ? grant.vm : [])),
  delayMs: 200,
  retryMs: 10_000,
  run: label,
}

function isDue({ ports, vms }: Context, grant: Grant): boolean {
  const { disks } = ports.drivers
  if (isUnexpected(systemLabelOf(disks, grant.vm), grant, membershipOf(grant)?.member))
    return vms.hasGrantedDisks(grant.vm)
  return (
    grant.version !== undefined &&
    !isDeepStrictEqual(labelsFor(disks, grant), disks.labelsOf(grant.vm)) &&
    vms.isAsGranted(grant.vm)
  )
}

function* label(context: Context, vm: string): Routine {
  const { disks } = context.ports.drivers
  const grant = context.vms.grantOf(vm)
  if (grant === undefined || !isDue(context, grant)) return
  const member = membershipOf(grant)?.member
  const found = systemLabelOf(disks, vm)
  if (isUnexpected(found, grant, member))
    yield* proposeSite(context, {
      kind: 'disk-label',
      vm,
      epoch: grant.epoch,
      expected: member?.renewed ?? '',
      ...found,
    })
  else yield* waitFor((done) => disks.label(vm, labelsFor(disks, grant), done))
}
