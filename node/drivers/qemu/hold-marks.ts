/**
 * Undoes what a snapshot does to a guest (hold.ts), when the peer that did it cannot. Each step has a file in the machine folder, written
 * before the step and deleted after it is undone. The guard (hold-guard.ts) and the peer's next process both act on these files.
 *
 * Invariant: CPUs are started only by a process that has QEMU's one QMP connection and then finds the mark. So none undoes a later pause.
 */
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { GuestAgent } from './guest-agent.ts'
import type { Qmp } from './qmp.ts'
import { statusOf } from './run-state.ts'
import { cancelMigration } from './transfer/migration.ts'

export type Mark = 'frozen' | 'stopped'

/** `token`: the guest's process id and a blank, which any of its holds matches, and for one hold a random text after that. */
export type Marks = { readonly folder: string; readonly token: string }

/** What the guard is started with. `isLeaving`: it guards a migration that would outlive the peer, and pause the guest in the end. */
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
  // Its memory may be on the way to the peer.
  await cancelMigration(qmp)
  if (['paused', 'postmigrate'].includes(await statusOf(qmp))) await qmp.execute('cont')
  await rm(markPath(marks, 'stopped'), { force: true })
}

/** @returns The number of file systems that were frozen. */
export async function thaw(agent: Pick<GuestAgent, 'execute'>, marks: Marks): Promise<number> {
  if (!(await isMarked(marks, 'frozen'))) return 0
  const count = await agent.execute('guest-fsfreeze-thaw').then(Number, async (error: unknown) => {
    // A thaw also fails when nothing is frozen: the freeze was refused, or Windows has ended it after 10 s. The mark can go then.
    if ((await agent.execute('guest-fsfreeze-status')) === 'thawed')
      await rm(markPath(marks, 'frozen'), { force: true })
    throw error
  })
  await rm(markPath(marks, 'frozen'), { force: true })
  return count
}
