/**
 * Defines the problems of single VMs whose hosts answer: VMs that have failed, are paused or unhealthy, or lack
 * something.
 */
import type { VmView } from '../../../rpc/views.ts'
import { copyFaultOf } from '../../../vm/protection/copy-advice.ts'
import { describeIncomplete } from '../../../vm/incomplete.ts'
import { machineOf } from '../../../vm/twins.ts'
import { DOCTOR, forHostDisks } from './host-remedies.ts'
import { lostDiskOf } from './lost-data.ts'
import { forMissingDisks, forStart, remedy } from './remedies.ts'
import {
  type Cases,
  copySince,
  hasFailed,
  hostOf,
  isFenced,
  isLost,
  isPaused,
  isPausedBy,
  type Known,
  placeOf,
  placesOf,
  reasonsOf,
  type Remedy,
  row,
  sentence,
  timeOf,
  vmCommand,
  vmsThat,
  waitsForMesh,
} from './row.ts'
import { advise } from './advice.ts'

/** The transient states of a VM, which last only while its host performs one step. */
const PASSING: ReadonlySet<string> = new Set(['starting', 'stopping', 'fetching'])

const isOnFullDisk = (vm: VmView): boolean => isPausedBy(vm, 'disk-full')

/** Whether a VM that has started early gets no more of its data. */
const isStarved = (vm: VmView): boolean =>
  vm.incomplete !== undefined && (vm.incomplete.stalled !== undefined || isPausedBy(vm, 'no-data'))

const resume = (vms: Cases<VmView>): string[] => vmCommand('resume', vms)

export const VM_ROWS = {
  'waiting-vm': row<VmView>({
    level: 'act',
    of: ({ vms }) =>
      vms.filter(
        (vm) => (copyFaultOf(vm) === 'disarming' || (isFenced(vm) && !waitsForMesh(vm))) && !isLost(vm),
      ),
    title: vmsThat('waits for a majority', 'wait for a majority'),
    text: ([{ copy, name }]) =>
      copy?.at === ''
        ? `${name} stays frozen or off, because ${copy.why}.`
        : `${name} is armed, and its host reaches neither ${copy?.at} nor a majority of its site. Its guest stays frozen or off, because ${copy?.at} may have taken it over. It goes on by itself once they answer.`,
    since: copySince,
    on: hostOf,
    next: ([vm]) => ['godwit', 'vm', 'start', placeOf(vm), '--force'],
    does: ([{ copy }]) => `run it anyway, only if you know that ${copy?.at || 'its standby'} is off`,
  }),
  'cut-off-vm': row<VmView>({
    level: 'act',
    of: ({ vms }) => vms.filter((vm) => waitsForMesh(vm) && !isLost(vm)),
    title: vmsThat('waits for the mesh', 'wait for the mesh'),
    text: ([{ name, siteFailover }]) => {
      const holder = siteFailover?.at || 'another site'
      return `${name} is armed for the loss of its site, and neither ${holder} nor a majority of the mesh has confirmed that it may go on. Its guest stays frozen or off, because ${holder} may have taken it over. Once they answer, it goes on by itself, or its disks are kept here as a recovery point.`
    },
    since: ({ siteFailover }) => timeOf(siteFailover?.since),
    on: hostOf,
    next: ([vm]) => ['godwit', 'vm', 'start', placeOf(vm), '--force'],
    does: ([{ siteFailover }]) =>
      `run it anyway, only if you know that ${siteFailover?.at || 'no other site'} ${siteFailover?.at ? 'does not run it' : 'runs it'}`,
  }),
  'missing-disks': row<VmView>({
    level: 'act',
    of: ({ vms }) => vms.filter((vm) => vm.lacksDisks !== undefined && !isLost(vm)),
    title: vmsThat('lacks its disks', 'lack their disks'),
    text: ([vm]) =>
      `${vm.site}/${vm.host} does not find the disks of ${vm.name}, and makes no new ones. If they are on a disk that is not mounted, mount it, and restart that peer unless the disk is a pool. From a backup, godwit backup restore brings them back.`,
    ...remedy(forMissingDisks),
  }),
  'failed-vm': row<VmView>({
    level: 'act',
    // A removed peer shows no failed VMs, because it would refuse the advised `vm start`.
    of: (known) =>
      (known.status.removed === '' ? known.vms : []).filter(
        (vm) => hasFailed(vm) && !lostDiskOf(vm, known) && !vm.lacksDisks && !isLost(vm),
      ),
    title: vmsThat('does not run', 'do not run'),
    text: (vms, known) =>
      vms.length === 1
        ? vms[0].why === ''
          ? `Its host, ${vms[0].site}/${vms[0].host}, has the reason.`
          : sentence(vms[0].why, known)
        : reasonsOf(vms),
    ...remedy(forFailed),
  }),
  'given-up-vm': row<VmView>({
    level: 'act',
    of: ({ vms }) => vms.filter((vm) => vm.health?.state === 'given-up' && !isLost(vm)),
    title: vmsThat(
      'stays unhealthy, and is no longer restarted',
      'stay unhealthy, and are no longer restarted',
    ),
    text: (vms) =>
      `${illnessOf(vms)} The guest runs on; godwit vm logs ${placeOf(vms[0])} shows what it wrote last.`,
    next: (vms) => vmCommand('restart', vms, '--kill'),
    does: () => 'start anew with all restarts, once the cause is repaired',
  }),
  'unhealthy-vm': row<VmView>({
    level: 'act',
    of: ({ vms }) => vms.filter((vm) => vm.health?.state === 'unhealthy' && !isLost(vm)),
    title: vmsThat('is unhealthy', 'are unhealthy'),
    text: illnessOf,
    next: ([vm]) => ['godwit', 'vm', 'logs', placeOf(vm)],
    does: () => 'see what it wrote last',
  }),
  'slow-vm': row<VmView>({
    level: 'act',
    of: ({ vms }) => vms.filter((vm) => vm.slow === true && !hasFailed(vm) && !isLost(vm)),
    title: (vms) =>
      vms.length > 1
        ? `${vms.length} VMs are held up by their hosts: ${placesOf(vms)}`
        : `${vms[0].name} at ${vms[0].site} ${PASSING.has(vms[0].state) ? `stays ${vms[0].state}` : 'is held up by its host'}`,
    text: (vms, known) =>
      vms.length > 1
        ? reasonsOf(vms)
        : sentence(
            vms[0].why || `Its host, ${vms[0].site}/${vms[0].host}, knows which step takes so long`,
            known,
          ),
    ...remedy(forSlow),
  }),
  'stuck-vm': row<VmView>({
    level: 'act',
    of: ({ vms }) =>
      vms
        .filter((vm) => isPaused(vm) && !isLost(vm) && vm.why !== '' && !isPausedBy(vm, 'operator'))
        .filter((vm) => !isStarved(vm))
        // The first VM decides the advice, so a VM that needs a command comes before a VM that resumes by itself.
        .toSorted((a, b) => Number(isOnFullDisk(a)) - Number(isOnFullDisk(b))),
    title: vmsThat('is paused', 'are paused'),
    text: ([vm], known) =>
      isOnFullDisk(vm)
        ? `A disk of ${vm.site}/${vm.host} is full. Nothing in the guest's memory is lost, and it goes on by itself once that disk has room again.`
        : `${sentence(vm.why, known)} Nothing in its memory is lost.`,
    on: ([vm]) => (isOnFullDisk(vm) ? hostOf([vm]) : undefined),
    next: (vms) => (isOnFullDisk(vms[0]) ? ['godwit', 'df'] : resume(vms)),
    does: ([vm]) => (isOnFullDisk(vm) ? 'see what takes the room' : 'let it go on, once that is repaired'),
  }),
  'starved-vm': row<VmView>({
    level: 'act',
    of: ({ vms }) => vms.filter((vm) => isStarved(vm) && !isLost(vm)),
    title: vmsThat('is waiting for data', 'are waiting for data'),
    text: ([vm]) =>
      `${completenessOf(vm)} The guest is paused whenever it reads what is missing, and goes on by itself. Its writes exist only on ${vm.host}.`,
    next: ([vm]) =>
      vm.incomplete?.isFull
        ? ['godwit', 'df', '--peer', `${vm.site}/${vm.host}`]
        : ['godwit', 'peer', 'list'],
    does: ([vm]) =>
      vm.incomplete?.isFull ? 'see what takes the room' : 'see which peer with its data does not answer',
  }),
  'running-twins': row<readonly [VmView, VmView]>({
    level: 'act',
    of: runningTwins,
    title: ([twins]) => `${placesOf(twins)} are one machine, and both run`,
    text: ([[older, newer], ...others]) =>
      `${placeOf(newer)} was made by a failover or from a backup to replace ${placeOf(older)}. They have the same MAC addresses, and each has data that the other lacks.${others.length === 0 ? '' : ` Other twins run too: ${placesOf(others.flat())}.`}`,
    next: ([[older]]) => ['godwit', 'vm', 'stop', placeOf(older)],
    does: () => 'stop the older one, which keeps its disks; or stop the other',
  }),
  'incomplete-vm': row<VmView>({
    level: 'watch',
    of: ({ vms }) => vms.filter((vm) => vm.incomplete !== undefined && !isStarved(vm) && !isLost(vm)),
    title: vmsThat('is not complete yet', 'are not complete yet'),
    text: ([vm]) => `${completenessOf(vm)} Until then it has no protection: no replica, standby or backup.`,
    next: ([vm]) => ['godwit', 'wait', placeOf(vm), '--for', 'complete'],
    does: () => 'wait until its disks have arrived',
  }),
  'paused-vm': row<VmView>({
    level: 'watch',
    of: ({ vms }) =>
      vms.filter((vm) => isPaused(vm) && !isLost(vm) && (vm.why === '' || isPausedBy(vm, 'operator'))),
    title: vmsThat('is paused', 'are paused'),
    text: ([{ why }], known) =>
      why === '' ? 'It keeps its memory, and does nothing.' : sentence(why, known),
    next: resume,
    does: (vms) => (vms.length === 1 ? 'let it go on' : 'let them go on'),
  }),
  'sleeping-vm': row<VmView>({
    level: 'watch',
    of: ({ vms }) =>
      vms.filter((vm) => vm.state === 'asleep' && vm.wanted === 'running' && vm.job === '' && !isLost(vm)),
    title: vmsThat('is asleep', 'are asleep'),
    text: () => 'Its operating system has suspended itself. It keeps its memory, and does not answer.',
    next: resume,
    does: (vms) => (vms.length === 1 ? 'wake it' : 'wake them'),
  }),
  'missing-device': row<VmView>({
    level: 'watch',
    of: ({ vms }) => vms.filter((vm) => vm.deviceFault !== undefined && !isLost(vm)),
    title: vmsThat('runs without a device', 'run without a device'),
    text: ([vm]) =>
      `${placeOf(vm)} lacks ${vm.deviceFault?.device}: ${vm.deviceFault?.why}. The guest gets it as soon as that is mended.`,
    on: hostOf,
    ...DOCTOR,
  }),
  'out-of-memory': row<VmView>({
    level: 'watch',
    of: ({ vms }) => vms.filter((vm) => vm.outOfMemoryAt !== undefined && !isLost(vm)),
    title: vmsThat('has run out of memory', 'have run out of memory'),
    text: ([vm]) =>
      `Linux has killed a process of ${placeOf(vm)} within the last day. The container was at its own limit, or all containers together had used the memory that the VMs of its host leave free.`,
    on: hostOf,
    ...DOCTOR,
  }),
  'open-loopback': row<VmView>({
    level: 'act',
    of: ({ vms }) =>
      vms.filter((vm) => ![undefined, 'until-restart'].includes(vm.loopbackOpen) && !isLost(vm)),
    title: vmsThat("can reach its host's loopback", "can reach their hosts' loopback"),
    text: () =>
      'Services that listen only on 127.0.0.1 or ::1 are open to such a guest. Its host needs the package nftables, or passt if its peer does not run as root.',
    on: hostOf,
    ...DOCTOR,
  }),
  'open-loopback-until-restart': row<VmView>({
    level: 'watch',
    of: ({ vms }) => vms.filter((vm) => vm.loopbackOpen === 'until-restart' && !isLost(vm)),
    title: vmsThat(
      "can reach its host's loopback until it restarts",
      "can reach their hosts' loopback until they restart",
    ),
    text: () => 'Such a guest was started before its host could keep it from services on 127.0.0.1 and ::1.',
    next: (vms) => vmCommand('restart', vms),
    does: () => 'close the loopback to the guest',
  }),
  'root-qemu': row<VmView>({
    level: 'watch',
    of: ({ vms }) => vms.filter((vm) => vm.asRoot === true && !isLost(vm)),
    title: (vms) =>
      vms.length === 1
        ? `The QEMU of ${vms[0].name} at ${vms[0].site} runs as root`
        : `The QEMUs of ${vms.length} VMs run as root: ${placesOf(vms)}`,
    text: () => 'A guest that breaks out of such a QEMU can read and change all files of its host.',
    on: hostOf,
    ...DOCTOR,
  }),
}

function forFailed(vm: VmView, known: Known): Remedy {
  // Placement's cause for refusing the present host counts too, because QEMU's error does not always say what the host
  // lacks.
  const refusal = known.details?.get(vm.id)?.verdicts?.find(({ isPresent }) => isPresent)?.cause
  const found =
    forHostDisks(vm, known) ?? advise('failed', vm.cause, vm, known) ?? advise('failed', refusal, vm, known)
  const does = `try again, once the cause is mended (godwit vm logs ${placeOf(vm)})`
  return found ?? forStart(vm, known, does)
}

function forSlow(vm: VmView, known: Known): Remedy {
  const general = { next: vmCommand('show', [vm]), does: 'see the step and the host' }
  return advise('slow', vm.cause, vm, known) ?? general
}

const completenessOf = (vm: VmView): string =>
  `${placeOf(vm)} has started early: ${vm.incomplete ? describeIncomplete(vm.incomplete) : ''}.`

function illnessOf([vm]: Cases<VmView>): string {
  const { restarts = 0, why = '' } = vm.health ?? {}
  const often = restarts === 1 ? 'once' : `${restarts} times`
  return `${placeOf(vm)}: ${why}.${restarts === 0 ? '' : ` Its host has restarted it ${often}.`}`
}

/**
 * Returns the pairs of twins that both run, the older VM first. Twins are the same machine under different VM ids, such
 * as a VM and its fork. A VM whose id encodes no machine has no twin.
 */
function runningTwins({ vms }: Known): (readonly [VmView, VmView])[] {
  const running = vms.filter((vm) => vm.state === 'running' && vm.hostState === 'alive')
  return [...Map.groupBy(running, ({ id }) => machineOf(id) || id).values()].flatMap((twins) => {
    const [older, newer] = twins.toSorted((a, b) => Date.parse(a.createdAt) - Date.parse(b.createdAt))
    return older && newer ? [[older, newer] as const] : []
  })
}
