/**
 * Data folders that the first release left open whole: VMs, images to the byte, the pin. They lie on
 * another machine, so each peer is replaced first, and the groups whose members have all moved are recovered.
 */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { ImageView, VmView } from '../../node/rpc/views.ts'
import { counted, vmNamed } from './guests.ts'
import { AT } from '../upgrade/addresses.ts'
import { Mesh, must, type Peer, until } from './support.ts'

const FOLDERS = join(import.meta.dirname, '../fixtures/folders/first-release.tar.gz')

const mesh = new Mesh()
test.after.always(() => mesh.close())

const byName = ([a]: readonly unknown[], [b]: readonly unknown[]): number =>
  String(a).localeCompare(String(b))

/** Does what the peer says, and vouches that its VM runs nowhere else. */
async function replace(peer: Peer, vm: string): Promise<void> {
  const { out, err } = must(await mesh.godwit(peer, ['peer', 'replace', '--yes']))
  const found = [...`${out}${err}`.matchAll(/raft recover --group ([a-z0-9/-]+)/g)].map(
    ([, group = '']) => group,
  )
  for (const group of new Set(found)) {
    const here = group.startsWith('site/') ? ['--here', vm] : []
    must(await mesh.godwit(peer, ['raft', 'recover', '--group', group, ...here, '--yes']))
  }
}

test('a mesh that the first release left opens whole', async (t) => {
  execFileSync('tar', ['-xzf', FOLDERS, '-C', mesh.folder])
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg', ...AT.crane })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg', ...AT.mast })
  await replace(crane, 'web')
  await replace(mast, 'till')
  await Promise.all([mesh.up(crane), mesh.up(mast)])

  const all = [
    ['till', 'hill', 'mast', 'stopped'],
    ['web', 'harbour', 'crane', 'stopped'],
  ]
  for (const peer of [crane, mast]) {
    const vms = async (): Promise<string[][]> =>
      (await mesh.ask<VmView[]>(peer, 'vm.list'))
        // Until its site reports, a VM that has moved is shown as the mesh's log last had it.
        .filter(({ state }) => state !== 'unknown')
        .map(({ host, name, site, wanted }) => [name, site, host, wanted])
        .toSorted(byName)
    await until(`${peer.name} to see both VMs`, async () => (await vms()).length === all.length)
    t.deepEqual(await vms(), all)
  }
  const images = await mesh.ask<ImageView[]>(crane, 'image.list')
  t.deepEqual(images.map(({ missing, name, pinned }) => [name, missing, pinned] as const).toSorted(byName), [
    ['data', 0, true],
    ['guest', 0, false],
  ])
  const copy = join(mesh.folder, 'copy.raw')
  must(await mesh.godwit(crane, ['image', 'export', 'data', copy]))
  t.true(readFileSync(copy).equals(readFileSync(join(mesh.folder, 'data.raw'))))

  for (const [peer, name] of [
    [crane, 'web'],
    [mast, 'till'],
  ] as const) {
    must(await mesh.godwit(peer, ['vm', 'start', name]))
    const { id } = (await vmNamed(mesh, peer, name)) as VmView
    await counted(peer, id, 2)
  }
})
