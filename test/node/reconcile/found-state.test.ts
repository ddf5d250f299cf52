/** What reconciliation keeps: the disks beside an added one, and a VM whose guest is not known. */
import test from 'ava'
import type { MachineEvent } from '../../../node/drivers/guests.ts'
import { Drivers } from '../../../node/drivers/drivers.ts'
import { compareDisks } from '../../../node/vm/disk-state.ts'
import { ok } from '../../../protocols/outcome.ts'
import { Mesh } from '../mesh.ts'

const SITES = ['aa', 'bb'].map((name) => ({ name, peers: 1 }))

for (const [madeFrom, state, match] of [
  [undefined, 'a', 'missing'],
  ['ab', 'ab', 'current'],
  ['a', 'abc', 'incomplete'],
  ['ab', 'ac', 'stale'],
  ['a', 'ba', 'stale'],
  ['ab', 'a', 'stale'],
] as const)
  test(`disks made from ${madeFrom} are ${match} beside the state ${state}`, (t) => {
    const disks = state.split('').map((image) => ({ image, bytes: 1 }))
    t.is(compareDisks(madeFrom?.split(''), disks), match)
  })

test('a disk that the record gains is made at the next start, and the first disk keeps its data', (t) => {
  const mesh = new Mesh(SITES)
  const id = mesh.running('web', 'aa-1')
  const { disks, hypervisor } = mesh.host('aa-1')
  mesh.run(5_000)
  const count = (): number => hypervisor.runningGuests()[0]?.count ?? -1
  const before = count()
  // No command adds a disk.
  const record = mesh.vm('aa-1', id)!
  Object.assign(record, { disks: [...record.disks, ...record.disks] })
  mesh.run(2_000)
  t.is(disks.madeFrom(id)?.length, 1, 'not under a guest that runs')
  hypervisor.crashGuest(id)
  mesh.until('it runs again', () => count() >= 0)
  t.deepEqual([disks.madeFrom(id)?.length, disks.keptCopies()], [2, []])
  t.true(before > 0 && count() >= before)
})

test('a VM whose guest its driver cannot tell is neither started nor given away, and the others go on', (t) => {
  const mesh = new Mesh(SITES)
  const id = mesh.running('web', 'aa-1')
  const other = mesh.running('db', 'aa-1')
  const host = mesh.host('aa-1')
  const seen = { isHidden: true, starts: 0 }
  host.driversOf = (qemu) => {
    const { guests } = qemu
    const inspect = guests.inspect.bind(guests)
    const start = guests.start.bind(guests)
    const tell = (event: MachineEvent): void => host.hypervisor.host.listener?.(event)
    guests.start = (machine, done) => {
      seen.starts++
      start(machine, done)
    }
    guests.inspect = (done) =>
      inspect((outcome) => {
        if (!seen.isHidden || !outcome.ok) return done(outcome)
        tell({ kind: 'unknown', vm: id, why: 'its record is damaged' })
        done(ok(outcome.value.filter(({ vm }) => vm !== id)))
      })
    return new Drivers({ qemu })
  }
  host.kill()
  host.start()
  mesh.run(20_000)
  const { vms } = mesh.context('aa-1')
  t.like([vms.view(id), vms.view(other)], [{ state: 'unknown' }, { state: 'running' }])
  t.regex(vms.view(id)?.why ?? '', /its record is damaged$/)
  mesh.ask('aa-1', 'vm.move', { name: 'web', to: 'bb-1', mode: 'cold' })
  mesh.run(20_000)
  t.deepEqual([vms.promiseOf(id), mesh.whereRuns(id), seen.starts], [undefined, ['aa-1'], 0])
  seen.isHidden = false
  mesh.until('its guest is found', () => vms.view(id)?.state !== 'unknown', 6_000)
  t.deepEqual([vms.view(id)?.state, seen.starts], ['running', 0])
})
