/** `vm restart` while the VM's disks are copied to another pool. test/node/drivers/qemu/pools.test.ts has the copy itself. */
import test, { type ExecutionContext } from 'ava'
import type { Upkeep } from '../../../../node/drivers/disks.ts'
import { failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { Homelab } from '../setups/homelab.ts'

/** Returns a site with the running VM `web`, whose copy ends after `copyMs`, and the times since then at which its guest has ended. */
async function copying(t: ExecutionContext, copyMs: number, outcome: Outcome<void> = ok(undefined)) {
  const lab = new Homelab(t, 1, [{ name: 'home', peers: 2 }])
  await lab.type('image import base /base --format raw')
  await lab.type('vm create web --image base --host home-2')
  const { drivers, events } = lab.context('home-2').ports
  const endMs = lab.world.nowMs + copyMs
  const copyAhead: Upkeep['copyAhead'] = (_, done) =>
    void lab.world.after(Math.max(0, endMs - lab.world.nowMs), () => done(outcome))
  Object.assign(drivers.disks.upkeep as Upkeep, { copyAhead })
  const ends: number[] = []
  events.watch(({ code }) => void (code === 'vm-ended' && ends.push(lab.world.nowMs - endMs)))
  return { ends, lab }
}

test.serial('a guest runs until the copy has ended, and is restarted once', async (t) => {
  const { ends, lab } = await copying(t, 200_000)
  t.regex(await lab.type('vm restart web', 5), /copy of web to its new pool, which goes on .* within 2 min/)
  t.deepEqual(ends, [])
  await lab.type('vm restart web --timeout 1h')
  t.deepEqual([ends.map((ms) => ms >= 0), lab.running()], [[true], ['home/web']])
})

test.serial('--kill does not wait for the copy', async (t) => {
  const { ends, lab } = await copying(t, 200_000)
  await lab.type('vm restart web --kill')
  t.deepEqual([ends.map((ms) => ms < 0), lab.running()], [[true], ['home/web']])
})

test.serial('a copy that fails does not prevent the restart', async (t) => {
  const { ends, lab } = await copying(t, 1_000, failed({ code: 'DISK_FULL', path: '/mnt/bulk' }))
  await lab.type('vm restart web')
  t.deepEqual([ends.length, lab.running()], [1, ['home/web']])
})
