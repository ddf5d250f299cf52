/** A restart brings a VM into its next pool, so it first asks whether that pool has the room. */
import test from 'ava'
import type { Failure } from '../../../../protocols/errors.ts'
import { routineOf } from '../../../../node/base/routine.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import { Mesh } from '../../mesh.ts'

function restartWith(failure: Failure, more = {}) {
  const mesh = new Mesh([1])
  mesh.running('web', 'aa-1')
  const checkPoolChange = (...args: unknown[]) => (args.at(-1) as (outcome: unknown) => void)(failed(failure))
  Object.assign(mesh.context('aa-1').ports.drivers.disks, { checkPoolChange, ...more })
  return mesh.answer('aa-1', 'vm.restart', { name: 'web', kill: true })
}

test('a restart is refused when the next pool lacks the room', (t) => {
  const failure = {
    code: 'QUOTA',
    what: 'web',
    pool: 'bulk',
    neededBytes: 2,
    freeBytes: 1,
    usedBytes: 0,
    quotaBytes: null,
  } as const
  t.like(restartWith(failure), { ok: false, failure: { code: 'QUOTA' } })
})

test('a restart goes ahead while the next pool is away', (t) => {
  t.like(restartWith({ code: 'IO', path: '/srv/bulk', why: 'it is not mounted' }), { ok: true })
})

test('a restart is refused while the present pool is away, because the guest could not start again', (t) => {
  const away = { code: 'IO', path: '/srv/bulk', why: 'it is not mounted' } as const
  t.like(restartWith(away, { unknownFolder: () => '/srv/bulk' }), { ok: false, failure: away })
})

test('a restart takes the room of deleted VMs in the next pool, but only if that is enough', (t) => {
  for (const deletedBytes of [5, 4]) {
    const mesh = new Mesh([1])
    mesh.running('web', 'aa-1')
    const { ports, retention } = mesh.context('aa-1')
    let isKept = true
    const full = {
      code: 'QUOTA',
      what: 'web',
      pool: 'bulk',
      neededBytes: 6,
      freeBytes: 1,
      usedBytes: 0,
      quotaBytes: null,
    } as const
    Object.assign(ports.drivers.disks, {
      checkPoolChange: (...args: unknown[]) =>
        (args.at(-1) as Done<void>)(isKept ? failed(full) : ok(undefined)),
    })
    Object.assign(retention.deletedRoom, {
      bytesIn: () => routineOf(() => deletedBytes),
      giveUpOldest: () => routineOf(() => !(isKept = false)),
    })
    const isEnough = deletedBytes === 5
    t.deepEqual(
      [mesh.answer('aa-1', 'vm.restart', { name: 'web', kill: true }).ok, isKept],
      [isEnough, !isEnough],
    )
  }
})
