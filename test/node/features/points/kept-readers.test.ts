/** When the reader that `vm files` leaves behind is ended. test/drills/recovery/guest-tree.test.ts has the real reader. */
import test from 'ava'
import type { ReadFiles } from '../../../../node/drivers/point-files.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { Homelab } from '../setups/homelab.ts'

for (const [line, dismissals] of [
  ['vm stop web', 0],
  ['vm snapshot delete web first --yes', 1],
  ['vm delete web --yes', 1],
  ['vm delete web --purge --yes', 1],
] as const)
  test.serial(`${line} ${dismissals > 0 ? 'ends' : 'leaves'} the reader of a snapshot`, async (t) => {
    const lab = new Homelab(t, 1, [{ name: 'home', peers: 1 }])
    await lab.type('image import base /base --format raw')
    await lab.type('vm create web --image base')
    await lab.type('vm snapshot create web first')
    const { ports, rpc } = lab.context()
    let dismissed = 0
    const files: ReadFiles = (_order, _take, done) => {
      lab.world.after(0, () => done(ok(undefined)))
      return { resume() {}, cancel() {}, dismiss: () => void dismissed++ }
    }
    Object.assign(ports.drivers.main, { files })
    ports.guestAccess.admit = (visit) => {
      if (visit.kind === 'files') visit.read(Boolean, (outcome) => t.true(outcome.ok))
      return 'ticket'
    }
    rpc.callLocal('vm.files', { name: 'web', by: '', action: 'ls', path: '/' }, (outcome) =>
      t.true(outcome.ok),
    )
    lab.run(5_000)
    await lab.type(line)
    lab.run(1_100)
    t.is(dismissed, dismissals)
  })
