/** The lab's checker of claims passes a true claim of each kind, and finds a false one. */
import test from 'ava'
import type { Loss } from '../../../node/vm/protection/loss.ts'
import { whyDrainIsFalse, whyDryRunIsFalse, whyLossIsFalse, whyNotWell, whySettingsDiffer } from './claims.ts'
import { History } from './history.ts'
import { apply, type Disks, MIB, type Order } from './sectors.ts'
import { Tally } from './tally.ts'

const write = (stamp: number): Order => ({ kind: 'write', disk: 0, sector: MIB + stamp, count: 1, stamp })

function disksWith(...orders: Order[]): Disks {
  const disks = [new Uint32Array(2 * MIB)]
  for (const order of orders) apply(disks, order)
  return disks
}

test('a loss is false if the guest lacks a write from before the promised time', (t) => {
  const history = new History()
  history.settle(disksWith(), 0)
  history.begin(write(1), 1_000)(1_100)
  history.begin(write(2), 3_000)(3_100)
  const since = (ms: number): Loss => ({ kind: 'since', at: new Date(ms).toISOString() })
  const judge = (loss: Loss, ...kept: Order[]) => whyLossIsFalse(loss, 5_000, history, disksWith(...kept))
  t.false(judge(since(2_000), write(1)))
  t.false(judge(since(2_000), write(1), write(2)))
  t.false(judge({ kind: 'nothing' }, write(1), write(2)))
  t.regex(String(judge(since(4_000), write(1))), /the writes since .*, but 1 sectors/)
  t.regex(String(judge({ kind: 'nothing' }, write(1))), /lose nothing, but 1 sectors/)
  t.regex(String(judge({ kind: 'since' })), /not given/)
})

test('"armed" is false if the VM starts with other settings', (t) => {
  const before = { cpus: 2, macs: ['52:54:00:00:00:01'] }
  t.false(whySettingsDiffer(before, structuredClone(before)))
  t.is(whySettingsDiffer(before, { ...before, macs: [] }), 'macs is [] instead of ["52:54:00:00:00:01"]')
})

test('"drained" is false if a guest stops or starts again without the host', (t) => {
  t.false(whyDrainIsFalse({ vm1: 10, vm2: 20 }, { vm1: 10, vm2: 20 }))
  t.is(whyDrainIsFalse({ vm1: 10, vm2: 20 }, { vm1: 10, vm2: undefined }), 'vm2 did not run on without it')
  t.is(whyDrainIsFalse({ vm1: 10 }, { vm1: 11 }), 'vm1 did not run on without it')
})

test('a dry run is false if its command ends otherwise, or changes a VM that it has not named', (t) => {
  const ended = (code: number, err = '') => ({ code, out: '', err })
  const line = 'peer drain quay --move-vms'
  const moved = [{ id: 'a1', name: 'vm1' }]
  t.false(whyDryRunIsFalse(line, ended(0, '1 VM would be moved: vm1'), ended(0), moved))
  t.false(whyDryRunIsFalse('vm delete a1', ended(0), ended(0), moved))
  t.false(whyDryRunIsFalse(line, ended(4), ended(4), []))
  t.is(
    whyDryRunIsFalse(line, ended(0), ended(4, 'no room'), []),
    'it exits with 0, and the command with 4: no room',
  )
  t.is(whyDryRunIsFalse(line, ended(0, '1 VM would be moved: vm12'), ended(0), moved), 'it has not named vm1')
})

test('"unchanged" is false if the VM differs from its file', (t) => {
  const stated = { name: 'vm1', protect: { every: '1h' } }
  t.false(whySettingsDiffer(stated, structuredClone(stated)))
  t.is(
    whySettingsDiffer(stated, { ...stated, protect: undefined }),
    'protect is undefined instead of {"every":"1h"}',
  )
})

test('"All is well" is false for a VM that does not run, or is not protected as asked', (t) => {
  const losing = (kind: Loss['kind']) =>
    ({ state: 'running', loss: { host: { kind }, site: { kind } } }) as const
  const copy = { state: 'armed', at: 'heron', why: '', isAutomatic: true } as const
  t.false(whyNotWell(losing('whole'), false))
  t.false(whyNotWell(losing('since'), true))
  t.false(whyNotWell({ ...losing('nothing'), copy }, false))
  t.is(whyNotWell({ ...losing('since'), state: 'paused' }, true), 'it is paused')
  t.is(whyNotWell(losing('whole'), true), 'its loss with its host is whole')
  t.is(
    whyNotWell({ ...losing('nothing'), copy: { ...copy, state: 'in-sync' } }, false),
    'it is in-sync, and not armed',
  )
  t.is(
    whyNotWell({ ...losing('unknown'), copy }, false),
    'its loss with its host is unknown, although it has a standby',
  )
})

test('a false claim fails the run, and the summary counts every kind', (t) => {
  const tally = new Tally()
  tally.judge('loss', 'vm1', false)
  t.throws(() => tally.judge('armed', 'vm1', 'it is off'), {
    message: 'false claim "armed" of vm1: it is off',
  })
  t.true(
    tally
      .summary([])
      .includes('claims tried: loss 1, armed 1, drained 0, dry run 0, unchanged 0, all is well 0'),
  )
})
