/** The tables that an overlay gets in advance, as QEMU's own tools judge them. */
import { execFileSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import test from 'ava'
import { writtenBytes } from '../../../../../node/drivers/qemu/disks/files/overlay-tables.ts'
import { OverlayFile } from '../../../../../storage/files/in-place/overlay-file.ts'
import { noise } from '../../../../noise.ts'
import { folderOf } from '../../../../storage/folder.ts'
import { HeldHost, KIB, MIB } from '../held-host.ts'
import { vmNumber } from '../machines.ts'

const GIB = 1024 * MIB
const CLUSTER = 128 * KIB

/** It fails for a count that is too low, and for a cluster that is counted and not used. */
const clustersOf = (path: string): number =>
  (
    JSON.parse(execFileSync('qemu-img', ['check', '--output=json', path], { encoding: 'utf8' })) as {
      'allocated-clusters': number
    }
  )['allocated-clusters']

const CASES = [
  { what: 'a small disk', bytes: 3 * MIB + 512, dataAt: [0], mappedBytes: 3 * MIB + CLUSTER },
  { what: 'a large disk with little data', bytes: 2048 * GIB, dataAt: [MIB], mappedBytes: 4 * GIB },
  {
    what: 'a disk with more clusters than one block counts',
    bytes: 40 * GIB + MIB,
    dataAt: [4, 9, 10, 17, 18, 30, 40].map((gib) => gib * GIB),
    mappedBytes: 10 * GIB + MIB,
  },
]

for (const { what, bytes, dataAt, mappedBytes } of CASES)
  test(`the new overlay of ${what} has tables where its image has data, and no content`, async (t) => {
    const folder = await folderOf(t)
    const host = await HeldHost.open(join(folder, 'host'), { scratch: join(folder, 'scratch') })
    t.teardown(() => host.close())
    await using raw = await open(join(folder, 'image.raw'), 'w')
    for (const at of dataAt) await raw.write(noise(4 * KIB, 1), 0, 4 * KIB, at)
    const path = await host.prepare(vmNumber(1), await host.import(join(folder, 'image.raw')), bytes)

    t.is(clustersOf(path) * CLUSTER, mappedBytes)
    t.true(statSync(path).blocks * 512 < MIB + mappedBytes / 7_000)
    t.true((await writtenBytes(path)) < MIB, 'the tables do not count towards a merge')

    const starts = dataAt.map((at) => at + 8 * KIB)
    execFileSync('qemu-io', ['-f', 'qcow2', ...starts.flatMap((at) => ['-c', `write -q ${at} 4k`]), path])
    t.is(clustersOf(path) * CLUSTER, mappedBytes, 'a first write allocates no cluster')
    await using overlay = await OverlayFile.open(path)
    t.deepEqual(
      (await Array.fromAsync(overlay.pieces())).map(({ start, length }) => [start, length]),
      starts.map((start) => [start, 4 * KIB]),
    )
  })
