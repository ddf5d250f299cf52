/** Defines what all measured boots share: the virtual machine, the link, and the moment at which a boot has ended. */
import { readdirSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { textOf } from '../../../node/base/files.ts'
import { until } from '../../e2e/support.ts'
import { ledgerLines } from '../../guest/server-image.ts'
import { type Lab, openLab } from '../../lab/lab.ts'
import { run } from '../../lab/namespaces.ts'

export const LINK = { rateMbit: 20, rttMs: 80 }
/** The limit for a boot under TCG, and for each step that handles the whole disk. */
export const SLOW_MS = 30 * 60_000

/** The VM has no NIC and no user data, so cloud-init finds the same situation in every boot, also in a drill's clone. */
export const MACHINE = { memoryMiB: 512, cpus: 1, machine: 5, cpuModel: 'x86-64-v2-aes', nics: [] }

export type Boot = {
  /** The time from the command until the first commit. */
  readonly seconds: number
  /** The CPU time of the guest's processor. Every boot does the same work, so this shows how fast the machine was meanwhile. */
  readonly guestCpuS: number
  /** The IP packets that had crossed the link by then, with their headers and in both directions. */
  readonly wireBytes?: number
  /** The time after which Godwit's command returned. */
  readonly startedS?: number
  /** The time for which the VM was reported as paused. Reads that merely wait do not pause it. */
  readonly pausedS?: number
}

export const describeBoot = ({ guestCpuS, seconds, wireBytes = 0 }: Boot): string =>
  `first commit after ${seconds.toFixed(1)} s, with ${guestCpuS.toFixed(1)} s of the guest's CPU and ${(wireBytes / 1024 ** 2).toFixed(0)} MiB on the link`

/** Opens two LANs with the slow link between them. The disk is in the LAN `origin`, and the empty hosts are in the LAN `far`. */
export const openLans = (origin: readonly string[], far: readonly string[], link = LINK): Promise<Lab> =>
  openLab({
    sites: [
      { name: 'origin', peers: origin },
      { name: 'far', peers: far },
    ],
    ...link,
  })

/** Waits until the machine has written and freed what the preparation of a boot has left, which would slow the boot down. */
export async function settle(): Promise<void> {
  await run(['sync'], SLOW_MS)
  await sleep(10_000)
}

/** Returns the CPU time of QEMU's busiest thread, which emulates the guest's processor. */
export function guestCpuSeconds(pid: number): number {
  const tasks = `/proc/${pid}/task`
  const nanoseconds = readdirSync(tasks).map(
    (task) => parseInt(textOf(`${tasks}/${task}/schedstat`, 'utf8')) || 0,
  )
  return Math.max(...nanoseconds) / 1e9
}

export const secondsSince = (startMs: number): number => (performance.now() - startMs) / 1_000

/** Waits until the guest's console reports a committed row. `check` runs at each look, and may throw. */
export function untilCommit(serialLog: string, check: () => void = () => {}): Promise<void> {
  const hasCommitted = (): boolean => {
    check()
    return ledgerLines(textOf(serialLog, 'utf8')).some(({ isStart }) => !isStart)
  }
  return until('the first commit', hasCommitted, SLOW_MS)
}
