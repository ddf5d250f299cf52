/** A thousand VMs on one host: no look at all of them holds up the peer, which answers others and votes meanwhile. */
import test from 'ava'
import type { VmView } from '../../../node/rpc/views.ts'
import { specOf } from '../../../node/vm/spec/stored-spec.ts'
import { specNamed } from '../../../simulator/operators.ts'
import { Mesh } from '../mesh.ts'

const VMS = 1_000
/** Lists are answered in one task of the event loop. */
const TASK_MS_MAX = 50
/** Of the time to parse all specs, which makes about 15 ms. A creation that parses them again takes twice that time or more. */
const CREATE_SHARE_MAX = 1.6

/** The median, by CPU time: other tests run beside this one. */
function cpuMs(run: () => void): number {
  const times = Array.from({ length: 9 }, () => {
    const before = process.cpuUsage()
    run()
    const { system, user } = process.cpuUsage(before)
    return (system + user) / 1_000
  })
  return times.toSorted((a, b) => a - b)[4] ?? 0
}

test('a thousand VMs are listed, compared and joined by another one within milliseconds', (t) => {
  const mesh = new Mesh([1], 1, VMS)
  let made = 0
  const create = (): void => {
    const spec = { ...specNamed(`vm-${made}`), memoryMiB: 16 }
    mesh.ask('aa-1', 'vm.create', { spec, start: false, dryRun: false })
    if (++made % 50 === 0) mesh.run(200)
  }
  for (let n = 0; n < VMS; n++) create()
  mesh.run(3_000)
  t.is(mesh.value<VmView[]>('aa-1', 'vm.list', {}).length, VMS)
  for (const list of ['vm.list', 'vm.plan', 'peer.list', 'site.list', 'job.list', 'image.list', 'status'])
    t.true(cpuMs(() => mesh.value('aa-1', list, {})) < TASK_MS_MAX, list)
  t.true(cpuMs(() => mesh.context('aa-1').vms.reconcile()) < TASK_MS_MAX)
  const createMs = cpuMs(() => {
    create()
    mesh.run(50)
  })
  const vms = Object.values(mesh.context('aa-1').agreement.site.state.vms)
  const parseMs = cpuMs(() => vms.forEach(({ spec }) => specOf({ spec })))
  t.true(createMs < CREATE_SHARE_MAX * parseMs, `${createMs} ms, and ${parseMs} ms to parse`)
})
