/**
 * A host is restored from a backup, with its disks. Since the backup a VM has moved away and back, so its disks in the
 * backup are older than what the site's record names.
 */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

test('a VM does not start from disks that are older than the move that brought it', (t) => {
  const mesh = new Mesh([3, 1], 3)
  mesh.run(30_000)
  const id = mesh.running('web', 'aa-3')
  const host = mesh.host('aa-3')
  mesh.run(5_000)
  const backup = host.backup()
  const disks = (host.disks.shelf.vms.get(id) ?? []).map((disk) => ({
    ...disk,
    written: new Map(disk.written),
  }))
  const count = (): number => mesh.guests().find(({ vm }) => vm === id)?.count ?? -1
  const atBackup = count()
  mesh.movesTo('aa-3', 'web', 'bb-1')
  mesh.run(30_000)
  const elsewhere = count()
  mesh.movesTo('bb-1', 'web', 'aa-3')
  mesh.run(5_000)
  t.deepEqual(mesh.whereRuns(id), ['aa-3'])
  t.true(elsewhere > atBackup)
  host.cutPower()
  host.restore(backup)
  host.disks.shelf.vms.set(id, disks)
  host.replace(() => host.start())
  mesh.until('it runs again', () => mesh.whereRuns(id).length > 0, 120_000)
  mesh.run(2_000)
  t.log(
    'counted',
    atBackup,
    'at the backup,',
    elsewhere,
    'elsewhere since, and goes on from',
    count(),
    'on',
    mesh.whereRuns(id),
    'wants',
    mesh
      .context('aa-3')
      .vms.grantOf(id)
      ?.disks.map(({ image }) => image.slice(0, 8)),
    'has',
    (host.disks.shelf.vms.get(id) ?? []).map(({ base }) => base.image.slice(0, 8)),
  )
  t.true(count() >= elsewhere)
})
