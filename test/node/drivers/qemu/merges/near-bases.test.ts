/** A restored or cloned disk starts on the base of its own VM or of its source, and gets only the changes. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { mergeSizesOf } from '../../../../../node/drivers/qemu/disks/merging/policy.ts'
import { toPromise } from '../../../../../storage/images/answer-promise.ts'
import { noise } from '../../../../noise.ts'
import { folderOf } from '../../../../storage/folder.ts'
import { applied, HeldHost, KIB, MIB } from '../held-host.ts'
import { vmNumber } from '../machines.ts'

const SOURCE = vmNumber(1)
const OTHER = vmNumber(2)
const ORIGIN = '01JD0000000000000000000RE1'
const FIRST = noise(8 * MIB, 1)
const WRITES = [{ at: MIB, bytes: 64 * KIB, seed: 2 }]
const CHANGED = applied(FIRST, WRITES)

async function hostWithVm(t: ExecutionContext) {
  t.timeout(60_000)
  const folder = await folderOf(t)
  const host = await HeldHost.open(join(folder, 'host'), {
    scratch: join(folder, 'scratch'),
    mergeSizes: mergeSizesOf(64),
  })
  t.teardown(() => host.close())
  const first = await host.import(FIRST)
  await host.start(SOURCE, first)
  /** Makes the disk of the other VM, and returns the number of bases that the host then has. */
  const restore = async (image: string): Promise<number> => {
    await toPromise((done) => host.disks.prepare(OTHER, [{ image, bytes: 1 }], done, undefined, ORIGIN))
    t.true((await host.diskOf(OTHER, image)).equals(CHANGED))
    return readdirSync(join(host.folder, 'disks', 'bases')).length
  }
  return { first, host, restore }
}

for (const staysOff of [true, false])
  test.serial(
    `a clone that ${staysOff ? 'stays off' : 'starts'} shares the base of its source`,
    async (t) => {
      const { host, restore } = await hostWithVm(t)
      await host.write(SOURCE, WRITES)
      if (staysOff) host.off.add(OTHER)
      t.is(await restore(await host.point(SOURCE)), 1)
    },
  )

test.serial('the base of an unrelated VM does not serve, however similar it is', async (t) => {
  const { host, restore } = await hostWithVm(t)
  t.is(await restore(await host.import(CHANGED)), 2)
})

test.serial('the base of a named image serves any VM', async (t) => {
  const { first, host, restore } = await hostWithVm(t)
  host.kept.add(first)
  t.is(await restore(await host.import(CHANGED)), 1)
})
