/** The pairs of tables.ts on simulated peers: a mesh for each action. test/drills/recovery/pairs.test.ts has the same with QEMU. */
import test from 'ava'
import type { SimHost } from '../../simulator/host.ts'
import { coveringCases } from './cases.ts'
import { play } from './play.ts'
import { simulated } from './simulated.ts'

/** A standby drops its copy, and the user data with it, at its next look after the deletion of the VM. */
const hasDroppedCopies = ({ node }: SimHost): boolean =>
  node?.context.pairs.copies.all().every(({ vm }) => vm in node.context.agreement.site.state.vms) ?? true

for (const [action, cases] of Map.groupBy(coveringCases(), (each) => each.action))
  test.serial(action, async (t) => {
    const faults = await simulated(async (stage) => {
      const found = await play(stage, cases)
      await stage.until('standbys to drop their copies', () => stage.cluster.hosts.every(hasDroppedCopies))
      return found
    })
    t.is(faults.length, 0, faults.join('\n'))
  })
