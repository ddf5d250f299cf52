/** Places that hang although they answer reads. In a file of their own, so that this process has one child at a time. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { SILENT_PHASE } from '../../../storage/backup/backups.ts'
import { openBackups } from '../../../storage/backup/peer-backups.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import { realUntil } from '../../contracts/until.ts'
import { hasLoops } from '../../tier.ts'
import { newHost, pointOf, TASK } from './support.ts'

/** @returns What ends the hang. */
type Hang = () => () => void

/** A backup waits while the place hangs, and ends well afterwards. */
async function outlasts(t: ExecutionContext, placeIn: (folder: string) => [string, Hang]): Promise<void> {
  const host = await newHost(t)
  const [place, hang] = placeIn(host.folder)
  const backups = openBackups(host.folder, 'peer', host, { silentMs: 300 })
  t.teardown(() => backups.close())
  const order = { point: await pointOf(host, ['a']), storedMs: 1 }
  await toPromise((done) => backups.open(place, { plain: true, writes: true, isNew: false }, done))
  const phases: (string | undefined)[] = []
  const task = { ...TASK, progress: ({ phase }: { phase?: string }) => void phases.push(phase) }
  const end = hang()
  const saved = toPromise((done) => backups.save(place, order, task, done))
  await realUntil(() => phases.includes(SILENT_PHASE), 30_000).finally(end)
  await t.notThrowsAsync(saved)
}

test.serial('a stopped process counts as a place that hangs', (t) =>
  outlasts(t, (folder) => [
    join(folder, 'nas'),
    () => {
      const pid = Number(readFileSync(`/proc/self/task/${process.pid}/children`, 'latin1'))
      process.kill(pid, 'SIGSTOP')
      return () => process.kill(pid, 'SIGCONT')
    },
  ]),
)

const withLoops = hasLoops() ? test.serial : test.serial.skip

withLoops('a frozen file system counts as a place that hangs', (t) =>
  outlasts(t, (folder) => {
    const disk = join(folder, 'disk')
    const mount = join(folder, 'mount')
    mkdirSync(mount)
    execFileSync('mkfs.ext4', ['-q', disk, '64M'], { stdio: 'ignore' })
    execFileSync('mount', ['-o', 'loop', disk, mount])
    t.teardown(() => void execFileSync('umount', ['--lazy', mount]))
    const freeze = (flag: string): void => void execFileSync('fsfreeze', [flag, mount])
    return [
      join(mount, 'nas'),
      () => {
        freeze('--freeze')
        return () => freeze('--unfreeze')
      },
    ]
  }),
)
