/** Defines the problems with the protection of VMs: standby copies, recovery points, replicas and backups. */
import { SILENT_PHASE } from '../../../../storage/backup/backups.ts'
import { listed } from '../../../base/text.ts'
import type { JobView, VmView } from '../../../rpc/views.ts'
import { copyFaultOf } from '../../../vm/protection/copy-advice.ts'
import { howToArmForSite } from '../../../vm/protection/site-failover.ts'
import type { CopyMark } from '../../../vm/vm-marks.ts'
import { lostDiskOf } from './lost-data.ts'
import { neighbours, withoutCopy, waitForHosts, forUnfitStandby } from './protection-remedies.ts'
import { forBackup, forTaken, remedy } from './remedies.ts'
import {
  copySince,
  isFenced,
  isLost,
  type Known,
  namesOf,
  placeOf,
  placesOf,
  type Remedy,
  type Row,
  row,
  sentence,
  timeOf,
  vmCommand,
  vmsThat,
} from './row.ts'
import { isTaken, type TakenVm, takeoverText } from './takeovers.ts'
import { advise, howToArm } from './advice.ts'
import { forHosts } from './host-remedies.ts'
import { MISSED_RULE } from './missed-rules.ts'

const unprotected =
  (kind: 'late' | 'paused') =>
  ({ vms }: Known): VmView[] =>
    vms.filter((vm) => vm.unprotected?.kind === kind && !isLost(vm) && !isFenced(vm) && !vm.lacksDisks)

const copyFault =
  (state: CopyMark['state']) =>
  ({ vms }: Known): VmView[] =>
    vms.filter((vm) => copyFaultOf(vm) === state && !isLost(vm))
const backupFault = (kind: 'backup' | 'drill' | 'verify', title: Row<VmView>['title']): Row<VmView> => ({
  level: 'act',
  of: ({ vms }) => vms.filter((vm) => vm.backupFault?.kind === kind && !isLost(vm) && !vm.lacksDisks),
  title,
  text: ([vm], known) => sentence(vm.backupFault?.why ?? '', known),
  ...remedy<VmView>(
    (vm, known) => advise('backup', vm.backupFault?.cause, vm, known) ?? forBackup(vm, known),
  ),
})

export const PROTECTION_ROWS = {
  'unsynced-copy': row<VmView>({
    level: 'act',
    of: copyFault('out-of-sync'),
    title: vmsThat('has no copy in sync', 'have no copy in sync'),
    text: ([{ copy }], known) =>
      `${sentence(copy?.why ?? '', known)} New writes are on one host only, and no other host takes over by itself. The copy catches up once a host can hold it.`,
    since: copySince,
    ...remedy(forUnsynced),
  }),
  'paused-protection': row<VmView>({
    level: 'act',
    of: unprotected('paused'),
    title: (vms) =>
      `No recovery points are made of ${vms.length === 1 ? `${vms[0].name} at ${vms[0].site}` : `${vms.length} VMs: ${placesOf(vms)}`}`,
    text: ([vm], known) =>
      `${sentence(vm.unprotected?.why ?? '', known)} Guests and earlier points are not affected.`,
    ...remedy(forPoints('show', 'see what holds it up')),
  }),
  'late-replica': row<VmView>({
    level: 'act',
    of: unprotected('late'),
    title: (vms) =>
      vms.length === 1
        ? `A replica of ${vms[0].name} at ${vms[0].site} is late`
        : `Replicas of ${vms.length} VMs are late: ${placesOf(vms)}`,
    text: ([vm], known) =>
      `${sentence(vm.unprotected?.why ?? '', known)} More than the rule allows would be lost with the host.`,
    since: ({ safeAt }) => timeOf(safeAt),
    ...remedy(forPoints('points', 'see which peer has which point')),
  }),
  'failed-backup': backupFault('backup', vmsThat('is not backed up', 'are not backed up')),
  'failed-volume-backup': row<NonNullable<Known['unsavedVolumes']>[number]>({
    level: 'act',
    of: ({ unsavedVolumes = [] }) => unsavedVolumes,
    title: (all) => {
      const kinds = [...Map.groupBy(all, ({ kind }) => kind)]
      return `The backups of ${kinds.map(([kind, same]) => `${kind}${same.length === 1 ? '' : 's'} ${namesOf(same)}`).join(' and of ')} fail`
    },
    text: ([{ why }], known) => sentence(why, known),
    next: () => ['godwit', 'site', 'protect'],
    does: () => 'see where they go, and which peer writes them',
  }),
  'silent-place': row<JobView>({
    level: 'act',
    of: ({ jobs, vms }) =>
      jobs.filter(
        ({ phase, subject }) =>
          phase === SILENT_PHASE &&
          !vms.some((vm) => vm.name === subject && vm.backupFault?.kind === 'backup'),
      ),
    title: (jobs) =>
      `A place of backups does not answer: ${listed(jobs.map(({ kind, subject }) => `${kind} ${subject}`))}`,
    text: () => 'Its disk or server hangs. The work goes on when it answers, and fails after ten minutes.',
    next: ([{ id }]) => ['godwit', 'job', 'cancel', id],
    does: () => 'give it up now',
  }),
  'failed-verification': backupFault(
    'verify',
    vmsThat('has backups that failed their verification', 'have backups that failed their verification'),
  ),
  'unseen-boot': row<VmView>({
    level: 'watch',
    of: ({ vms }) => vms.filter((vm) => vm.bootUnseen === true && !isLost(vm)),
    title: vmsThat('was restored in a drill, boot not seen', 'were restored in drills, boot not seen'),
    text: () =>
      "The guest has run, but has given no sign of life. With QEMU's guest agent in the guest, the drill of a later backup can tell.",
    next: ([vm]) => ['godwit', 'events', '--vm', placeOf(vm)],
    does: () => 'see which backup was tried',
  }),
  'failed-drill': backupFault(
    'drill',
    vmsThat('has a backup that failed its drill', 'have backups that failed their drills'),
  ),
  'failed-replica-drill': row<VmView>({
    level: 'act',
    of: ({ vms }) => vms.filter((vm) => vm.replicaFault !== undefined && !isLost(vm)),
    title: vmsThat('has a replica that failed its drill', 'have replicas that failed their drills'),
    text: ([vm], known) => sentence(vm.replicaFault?.why ?? '', known),
    next: ([{ replicaFault, site }]) => [
      'godwit',
      'site',
      'recover',
      site,
      '--to',
      replicaFault?.to ?? '',
      '--drill',
    ],
    does: () => 'repeat the drill, once the cause is mended',
  }),
  'taken-over': row<TakenVm>({
    level: 'watch',
    of: ({ vms }) => vms.filter(isTaken),
    title: vmsThat('was taken over from a lost host', 'were taken over from lost hosts'),
    text: (vms, { peers }) => takeoverText(vms, peers),
    since: ({ takeover }) => timeOf(takeover.at),
    ...remedy(forTaken),
    isApart: false,
  }),
  'unarmed-vm': row<VmView>({
    level: 'watch',
    of: (known) => copyFault('in-sync')(known).filter((vm) => !lostDiskOf(vm, known)),
    title: vmsThat('is not armed', 'are not armed'),
    text: ([{ copy }], known) =>
      `${sentence(copy?.why ?? '', known)} Each flushed write is on two hosts, but no host takes over by itself. ${copy && howToArm(copy)}`,
    since: copySince,
    ...remedy(forUnarmed),
  }),
  'no-site-failover': row<VmView>({
    level: 'watch',
    of: ({ vms }) =>
      vms.filter(
        (vm) => vm.siteFailover?.state === 'unarmed' && vm.siteFailover.since !== undefined && !isLost(vm),
      ),
    title: vmsThat('is not armed for the loss of its site', 'are not armed for the loss of their sites'),
    text: ([{ siteFailover: mark }], known) =>
      `${sentence(mark?.why ?? '', known)} No other site takes over by itself. ${sentence((mark && howToArmForSite(mark)) ?? 'it is armed as soon as that has passed', known)}`,
    since: ({ siteFailover }) => timeOf(siteFailover?.since),
    next: (vms) => vmCommand('show', vms),
    does: () => 'see whether it is armed',
  }),
  'missed-site-rule': MISSED_RULE,
  'lagging-copy': row<VmView>({
    level: 'watch',
    of: copyFault('catching-up'),
    title: vmsThat('has a copy that is catching up', 'have copies that are catching up'),
    text: () =>
      'Until the copy is in sync, new writes are on one host only, and there is no automatic failover.',
    since: copySince,
    next: (vms) => vmCommand('show', vms),
    does: () => 'see its standby',
  }),
}

function forUnsynced(vm: VmView, known: Known): Remedy {
  if (neighbours(vm, known).length === 0) return withoutCopy(vm, known)
  return advise('copy', vm.copy?.cause, vm, known) ?? waitForHosts(vm, known)
}

function forUnarmed(vm: VmView, known: Known): Remedy {
  return advise('copy', vm.copy?.cause, vm, known) ?? forHosts(vm, known) ?? forUnfitStandby(vm, known)
}

/** Returns the advice for late or missing recovery points. It is the command `verb` if the cause has no advice of its own. */
function forPoints(verb: string, does: string) {
  return (vm: VmView, known: Known): Remedy =>
    advise('points', vm.unprotected?.cause, vm, known) ?? { next: vmCommand(verb, [vm]), does }
}
