/** The only host of a mesh is put back from a backup: its groups begin anew by `raft recover`, and an operator says which VMs are its own. */
import { cpSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { StatusView, VmView } from '../../node/rpc/views.ts'
import { Mesh, must, until } from './support.ts'

const mesh = new Mesh()
test.after.always(() => mesh.close())

test('a host that is alone comes back from a backup with the VMs that are confirmed', async (t) => {
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(mast)
  const raw = join(mesh.folder, 'disk.raw')
  writeFileSync(raw, Buffer.alloc(1024 ** 2, 1))
  must(await mesh.godwit(mast, ['image', 'import', 'disk', raw]))
  for (const name of ['till', 'shop'])
    must(
      await mesh.godwit(mast, ['vm', 'create', name, '--image', 'disk', '--memory', '32MiB', '--no-start']),
    )
  const store = join(mast.folder, 'store')
  await mesh.end(mast, 'SIGTERM')
  cpSync(store, `${store}.backup`, { recursive: true, preserveTimestamps: true })
  await mesh.up(mast)
  await mesh.end(mast, 'SIGTERM')
  rmSync(store, { recursive: true })
  cpSync(`${store}.backup`, store, { recursive: true, preserveTimestamps: true })

  const replaced = must(await mesh.godwit(mast, ['peer', 'replace', '--yes']))
  for (const group of ['mesh', 'site/hill'])
    t.regex(replaced.err, new RegExp(`godwit raft recover --group ${group}\n`))
  must(await mesh.godwit(mast, ['raft', 'recover', '--group', 'mesh', '--yes']))
  const recover = ['raft', 'recover', '--group', 'site/hill']
  const none = must(await mesh.godwit(mast, [...recover, '--yes']))
  t.regex(none.err, /not started here: till, shop\. .*--here till/)
  const wrong = await mesh.godwit(mast, [...recover, '--here', 'web', '--yes'])
  t.is(wrong.code, 2)
  must(await mesh.godwit(mast, [...recover, '--here', 'till', '--yes']))

  await mesh.up(mast)
  await until('its groups to be heard', async () => {
    return (await mesh.ask<StatusView>(mast, 'status')).folder.state === 'bound'
  })
  const whys = async (): Promise<Record<string, string>> =>
    Object.fromEntries((await mesh.ask<VmView[]>(mast, 'vm.list')).map(({ name, why }) => [name, why]))
  await until('till to be free of doubt', async () => (await whys())['till'] === '')
  t.is((await mesh.ask<VmView>(mast, 'vm.start', { name: 'till' })).state, 'running')
  const forced = must(await mesh.godwit(mast, ['vm', 'start', 'shop', '--force']))
  t.regex(forced.out, /running/)
})
