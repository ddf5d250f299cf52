/**
 * Undoes the freeze and the pause of a snapshot (hold.ts), even if the peer that began them has died. Each step has a
 * marker file in the machine folder, written before the step and deleted after it is undone. The guard (hold-guard.ts)
 * and the restarted peer both act on these files.
 *
 * Invariant: a process resumes the CPUs only if it holds QEMU's single QMP connection and then finds the marker. So no
 * process undoes a later pause.
 */
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { GuestAgent } from './agent/guest-agent.ts'
import type { Qmp } from './qmp.ts'
import { statusOf } from './run-state.ts'
import { cancelMigration } from './transfer/migration.ts'

export type Mark = 'frozen' | 'stopped'

/**
 * Identifies the marker files of a hold, in which a snapshot freezes or pauses a guest. A `token` of the guest's
 * process id and a space matches every hold of that guest. A random suffix restricts the token to one hold.
 */
export type Marks = { readonly folder: string; readonly token: string }

/**
 * The arguments of the guard, the process that resumes a guest if its peer dies. `isLeaving` means that it guards a
 * migration, which would outlive the peer and finally pause the guest.
 */
export type Order = Marks & {
  readonly pid: number
  readonly qmp: string
  readonly agent: string
  readonly isLeaving?: true
}

export const markPath = ({ folder }: Marks, mark: Mark): string => join(folder, `snapshot-${mark}`)

export const isMarked = async (marks: Marks, mark: Mark): Promise<boolean> =>
  (await readFile(markPath(marks, mark), 'utf8').catch(() => '')).startsWith(marks.token)

export async function continueCpus(qmp: Qmp, marks: Marks): Promise<void> {
  if (!(await isMarked(marks, 'stopped'))) return
  // Any migration is cancelled first, because the snapshot may still be using one to save the guest's memory to the
  // peer.
  await cancelMigration(qmp)
  if (['paused', 'postmigrate'].includes(await statusOf(qmp))) await qmp.execute('cont')
  await rm(markPath(marks, 'stopped'), { force: true })
}

/**
 * Thaws a guest's file systems if the marker says that a snapshot froze them. Returns the number of file systems that
 * were frozen.
 */
export async function thaw(agent: Pick<GuestAgent, 'execute'>, marks: Marks): Promise<number> {
  if (!(await isMarked(marks, 'frozen'))) return 0
  const count = await agent.execute('guest-fsfreeze-thaw').then(Number, async (error: unknown) => {
    // A thaw also fails when nothing is frozen: the freeze was refused, or Windows has ended it after 10 s. The marker
    // is deleted in that case too.
    if ((await agent.execute('guest-fsfreeze-status')) === 'thawed')
      await rm(markPath(marks, 'frozen'), { force: true })
    throw error
  })
  await rm(markPath(marks, 'frozen'), { force: true })
  return count
}
