/**
 * Implements `Links.fence` for QEMU. The peer only writes the time at which the lease ends; the keeper's watcher
 * freezes and thaws the guest by signal (keeper.sh):
 *
 *   no watcher ──a time, and SIGUSR1──▶ running ◀──a later time── frozen
 *        ▲◀─────────── lifted ──────────┘    └──the time is over──▶
 *
 * `Clock.nowMs` and the watcher both count as /proc/uptime does. `Clock.nowMs` may lag by up to a second, which only
 * shortens a lease.
 */
import { uptime } from 'node:os'
import type { VmId } from '../../../../protocols/ids.ts'
import { isAlive, signalProcess } from '../../../base/processes.ts'
import type { Links } from '../../pairing.ts'
import { qemuFailure } from '../../common/failures.ts'
import type { QemuHypervisor } from '../hypervisor.ts'
import { type MachineFolder, readProcesses } from '../../common/machine-folder.ts'
import { programsOf } from '../../common/tools.ts'
import { turnsByKey, waitFor, withDone } from '../../common/waits.ts'
import { EARLIER, readFence, writeFence } from './fence-files.ts'
import { because, type Reason } from '../../../../protocols/causes.ts'

/**
 * The time to wait for a reaction of the watcher process (keeper.sh) that freezes and thaws the guest. It starts within
 * milliseconds and polls ten times a second, but may need seconds on a busy host.
 */
const WATCHER_MS = 5_000

const NO_PERL = because('host-lacks', 'its host has no Perl; install the package perl-base')

export type Fences = Pick<Links, 'fence'> & {
  /** Returns whether a lease is being enforced on the VM's guest (`Link.isFenced`). */
  readonly isFenced: (vm: VmId) => boolean
  readonly whyUnable: (vm: VmId) => Reason | undefined
}

export function openFences(guests: QemuHypervisor): Fences {
  const inTurn = turnsByKey<VmId>()
  let hasPerl = false
  const whyNot = (canFence: boolean): Reason | undefined => {
    if (!canFence) return EARLIER
    hasPerl ||= programsOf('perl').length > 0
    return hasPerl ? undefined : NO_PERL
  }

  async function fence(vm: VmId, untilMs: number | undefined): Promise<void> {
    await moveFence(vm, guests.folderOf(vm), untilMs, (canFence) => whyNot(canFence)?.why)
    const guest = guests.watched(vm)
    if (guest !== undefined) return guest.process.readFence()
    // This peer may still be adopting the guest from its earlier process. A lease renewal must not wait for that, so
    // whether the guest is frozen is read in the background.
    void guests.guestOf(vm).then((found) => found?.process.readFence())
  }

  return {
    isFenced: (vm) => guests.watched(vm)?.process.fence.isFenced === true,
    whyUnable: (vm) => whyNot(guests.watched(vm)?.process.fence.canFence !== false),
    fence: withDone((vm: VmId, untilMs: number | undefined) => inTurn(vm, () => fence(vm, untilMs))),
  }
}

/**
 * Sets the end of a guest's lease, at which the guest is frozen, or lifts that deadline (the fence). Resolves when the
 * guest is frozen or running accordingly, or has ended.
 */
async function moveFence(
  vm: VmId,
  folder: MachineFolder,
  untilMs: number | undefined,
  whyNot: (canFence: boolean) => string | undefined,
): Promise<void> {
  const processes = await readProcesses(folder)
  if (processes === undefined || !(await isAlive(processes.guest))) return
  const why = whyNot((await readFence(folder, processes)).canFence)
  if (why !== undefined && untilMs === undefined) return
  if (why !== undefined) throw qemuFailure(vm, `it cannot be fenced: ${why}`)
  await writeFence(folder, untilMs)
  await waitFor(`the fence of ${vm}`, WATCHER_MS, async () => {
    const { isFenced, isFrozen } = await readFence(folder, processes)
    if (untilMs === undefined) return !isFenced
    if (isFenced) return isFrozen === untilMs <= uptime() * 1_000
    await signalProcess(processes.keeper, 'SIGUSR1')
    return !(await isAlive(processes.guest))
  })
}
