/** A real host with a pool on a file system of its own, which hangs, is missing after a reboot, and returns. It needs root. */
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { Answer } from '../../../node/rpc/operations.ts'
import type { StatusView } from '../../../node/rpc/views.ts'
import { counted, createGuest, importGuest, newest, vmNamed } from '../../e2e/guests.ts'
import { itemOf, killGuests, Mesh, must, until } from '../../e2e/support.ts'

const mesh = new Mesh()
const run = (line: string): void => void execFileSync('sh', ['-c', line], { stdio: 'pipe' })
let mountPoint = ''
test.after.always(() => {
  run(`fsfreeze --unfreeze ${mountPoint} || true`)
  return mesh.close(async () => run(`umount --lazy ${mountPoint} || true`))
})

test('a pool that hangs or is missing stops only its own VM, and a VM changes its pool', async (t) => {
  t.timeout(900_000)
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', pools: ['bulk'] })
  const disk = join(mesh.folder, 'bulk.raw')
  mountPoint = `${quay.folder}-pools/bulk`
  run(`mkfs.ext4 -q ${disk} 256M && mount -o loop ${disk} ${mountPoint}`)
  await mesh.form(quay)
  const type = async (line: string) => mesh.godwit(quay, line.split(' '))
  const problem = async (wanted = 'missing-pool') =>
    (await mesh.ask<StatusView>(quay, 'status')).problems.find(({ kind }) => kind === wanted)
  const counts = (id: string): Promise<number> => counted(quay, id, newest(quay, id) + 1)
  await importGuest(mesh, quay, 'guest')
  const web = await createGuest(mesh, quay, 'web', 'guest')
  const create = 'vm create db --image guest --memory 32MiB -o json'
  t.regex((await type(`${create} --pool nas`)).err, /has no pool nas, only bulk/)
  t.regex((await type(`${create} --pool bulk --disk 1GiB`)).err, /MiB of disk.* in pool bulk/)
  const db = itemOf<{ id: string }>(must(await type(`${create} --pool bulk`)))
  await counts(db.id)
  const [, , qemu] = readFileSync(join(quay.folder, 'machines', web.id, 'process'), 'utf8').split(' ')
  t.notRegex(execFileSync('ls', ['-l', `/proc/${qemu}/fd`], { encoding: 'utf8' }), /LOCK|MANIFEST/)
  const rows = await mesh.ask<Answer<'df'>>(quay, 'df')
  t.like(
    rows.find(({ name }) => name === 'db'),
    { pool: 'bulk', kind: 'vm' },
  )
  t.like(
    rows.find(({ name }) => name === 'web'),
    { pool: 'default', kind: 'vm' },
  )

  run(`fsfreeze --freeze ${mountPoint}`)
  await until('a problem', async () => (await problem()) !== undefined, 60_000)
  t.regex((await problem())?.text ?? '', /Pool bulk of quay, .* does not answer\. That stops db\./)
  for (const line of ['vm snapshot create web one', 'vm restart web --kill']) must(await type(line))
  await counts(web.id)
  t.regex((await type('vm snapshot create db one')).err, /pool bulk does not answer/)
  t.is((await type('df')).code, 7)
  run(`fsfreeze --unfreeze ${mountPoint}`)
  await until('its end', async () => (await problem()) === undefined)
  run(`fallocate -l $(($(df -k --output=avail ${mountPoint} | tail -1) - 3072))KiB ${mountPoint}/other`)
  await until('a full pool', async () => (await problem('full-pool')) !== undefined)
  must(await type(`vm export db ${join(mesh.folder, 'exported')}`))
  rmSync(join(mountPoint, 'other'))
  const last = await counts(db.id)

  await mesh.kill(quay)
  await killGuests(quay)
  await until(
    'the unmount',
    () => execFileSync('sh', ['-c', `umount ${mountPoint} 2>&1 || true`]).length === 0,
  )
  await mesh.up(quay)
  await counts(web.id)
  t.regex((await problem())?.text ?? '', /is missing\. That stops db\./)
  t.not((await vmNamed(mesh, quay, 'db'))?.state, 'running')
  t.deepEqual(readdirSync(mountPoint), [])
  run(`mount -o loop ${disk} ${mountPoint}`)
  await counted(quay, db.id, Math.max(last, newest(quay, db.id)) + 1)

  for (const line of ['vm set db --pool default', 'vm restart db']) must(await type(line))
  await counted(quay, db.id, newest(quay, db.id) + 2)
  t.true(existsSync(join(quay.folder, 'disks', 'vms', db.id)))
  t.deepEqual(readdirSync(join(quay.folder, 'pools', 'bulk', 'disks', 'vms')), [])
  rmSync(disk)
})
