/** Commands whose operations the third release lacks, typed at a peer of that release and for a VM on it. `npm run test:upgrade`. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { importGuest } from '../e2e/guests.ts'
import { LAUNCHER, Mesh, must, type Peer } from '../e2e/support.ts'
import { longSerial } from '../tier.ts'
import { launcherOf, THIRD } from './released.ts'

longSerial('rules, a restore in place and a rollback work with an older peer', async (t) => {
  t.timeout(900_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const old = await mesh.peer('old', 'harbour', { launcher: launcherOf(THIRD), driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill')
  await mesh.form(old, mast)
  const type = async (peer: Peer, line: string): Promise<string> => {
    const ran = await mesh.godwit({ ...peer, launcher: LAUNCHER }, line.split(' '), { limitMs: 180_000 })
    return must(ran).err + ran.out
  }
  await importGuest(mesh, old, 'guest')
  await type(old, 'vm create web --image guest --memory 32MiB')
  await type(old, 'vm stop web --kill')
  await type(old, 'site protect --every 3h')

  for (const peer of [old, mast]) {
    const place = join(mesh.folder, `backups-${peer.name}`)
    t.regex(await type(peer, 'vm protect harbour/web --keep 9d --yes'), /3h.*9d/s)
    await type(peer, `vm backup web --to ${place} --plain`)
    await mesh.ask(old, 'vm.set', { name: 'web', changes: { memoryMiB: 48 } })
    t.regex(await type(peer, `backup restore ${place} harbour/web --yes`), /restored web/)
    t.like(await mesh.ask(old, 'vm.show', { name: 'web' }), { spec: { memoryMiB: 32 } })
    t.regex(await type(peer, `vm backup harbour/web --to ${place} --every 1d`), /\b1d\b/)
    t.notRegex(await type(peer, `vm backup harbour/web --to ${place} --off --yes`), /\b1d\b/)
    t.regex(await type(peer, 'vm protect harbour/web --default --yes'), /rule of its site/)
  }

  const file = join(mesh.folder, 'till.yml')
  const vm = { memory: '32MiB', disks: [{ image: 'guest' }] }
  for (const bake of ['1s', '2s']) {
    writeFileSync(file, JSON.stringify({ fleet: 'till', sites: ['harbour'], vm, update: { bake } }))
    await type(old, `apply -f ${file} --yes --wait`)
  }
  t.regex(await type(old, 'fleet rollback till --wait'), /published revision 1 as revision 3/)
  t.regex(await type(mast, 'fleet rollback till --to 2 --wait'), /published revision 2 as revision 4/)
})
