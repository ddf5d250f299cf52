/** How a move reads chunks that the store holds only in the file of another disk. */
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { mergeSizesOf } from '../../../../node/drivers/qemu/disks/merging/policy.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import { contentOf } from '../../../../storage/images/chunk-content.ts'
import { chunkAt, type Manifest } from '../../../../storage/images/manifest.ts'
import { realUntil } from '../../../contracts/until.ts'
import { noise } from '../../../noise.ts'
import { folderOf } from '../../../storage/folder.ts'
import { HeldHost, KIB, MIB } from './held-host.ts'
import { vmNumber } from './machines.ts'

/** This content compresses to a half. */
const HELD = Buffer.from(Buffer.from(noise(2 * MIB, 1)).toString('hex'))

async function hostWith(t: ExecutionContext, content: Buffer) {
  const folder = await folderOf(t)
  const host = await HeldHost.open(join(folder, 'host'), { scratch: folder, mergeSizes: mergeSizesOf(1, 1) })
  t.teardown(() => host.close())
  const image = await host.import(content)
  await host.prepare(vmNumber(1), image)
  await host.holdBases()
  return { host, manifest: await toPromise<Manifest>((done) => host.manifests.get(image, done)) }
}

test.serial('such a chunk is compressed only for a reader that needs that', async (t) => {
  const { host, manifest } = await hostWith(t, HELD)
  const id = chunkAt(manifest, 0) ?? ''
  const compressed = await toPromise<Uint8Array>((done) => host.chunks.read(id, done))
  const any = await toPromise<Uint8Array>((done) => host.chunks.read(id, done, 'any'))
  t.true(compressed.length < 160 * KIB && any.length > 256 * KIB)
  for (const frame of [compressed, any]) t.true(HELD.subarray(0, 256 * KIB).equals(contentOf({ id, frame })))
})

test.serial('a base is begun from such chunks while the rest of its image is fetched', async (t) => {
  const { host } = await hostWith(t, HELD)
  const { manifest } = await hostWith(t, Buffer.concat([noise(5 * MIB, 2), HELD]))
  await toPromise<void>((done) => host.manifests.put(manifest, done))
  host.disks.foresee?.(vmNumber(2), [manifest])
  const bases = join(host.folder, 'disks', 'bases')
  const isBegun = (name: string): boolean =>
    name.endsWith('.writing') && statSync(join(bases, name)).blocks * 512 >= HELD.length
  await t.notThrowsAsync(realUntil(() => readdirSync(bases).some(isBegun), 30_000))
  await toPromise<void>((done) => host.disks.unstage(vmNumber(2), done))
})
