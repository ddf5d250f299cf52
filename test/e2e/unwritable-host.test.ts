/** A data folder on ext4 that hangs, works again, and then turns read-only as after a disk error. */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { StatusView } from '../../node/rpc/views.ts'
import { WRITE_HANG_MS, WRITE_PROBE_MS } from '../../protocols/limits.ts'
import { importGuest } from './guests.ts'
import { Mesh, must, until } from './support.ts'

const NOTICED_MS = WRITE_PROBE_MS + WRITE_HANG_MS + 30_000
const mesh = new Mesh()
const disk = join(mesh.folder, 'disk')
const succeeds = (program: string, ...args: string[]): boolean => spawnSync(program, args).status === 0

mkdirSync(disk)
const isMounted =
  succeeds('mkfs.ext4', '-q', `${disk}.img`, '3G') && succeeds('mount', '-o', 'loop', `${disk}.img`, disk)
if (!isMounted) {
  process.stderr.write('SKIPPED: a disk that fails needs a loop device, and the right to mount it\n')
  rmSync(mesh.folder, { recursive: true })
}
const when = isMounted ? test : test.skip

test.after.always(async () => {
  spawnSync('fsfreeze', ['--unfreeze', disk])
  await mesh.close(() => until('the disk to be free', () => succeeds('umount', disk)))
})

when('a neighbour names a host that cannot write, and gives it VMs only while it can', async (t) => {
  t.timeout(4 * NOTICED_MS)
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  await mesh.form(quay, await mesh.peer('heron', 'harbour', { driver: 'tcg', folder: join(disk, 'heron') }))
  await importGuest(mesh, quay, 'guest')
  const untilStatusSays = (pattern: RegExp) =>
    until(
      `status to say ${pattern}`,
      async () => {
        const { problems } = await mesh.ask<StatusView>(quay, 'status')
        return pattern.test(problems.find(({ kind }) => kind === 'unwritable-host')?.text ?? 'nothing')
      },
      NOTICED_MS,
    )
  const create = (name: string) =>
    mesh.godwit(quay, `vm create ${name} --image guest --memory 32MiB --host heron --no-start`.split(' '))

  execFileSync('fsfreeze', ['--freeze', disk])
  await untilStatusSays(/heron, a write has not ended/)
  t.regex((await create('web')).err, /cannot write to its disk/)
  execFileSync('fsfreeze', ['--unfreeze', disk])
  await untilStatusSays(/^nothing$/)
  must(await create('web'))

  execFileSync('mount', ['-o', 'remount,abort', disk])
  await untilStatusSays(/heron, .*(read-only|i\/o error|input\/output)/i)
  t.regex((await create('db')).err, /cannot write to its disk/)
})
