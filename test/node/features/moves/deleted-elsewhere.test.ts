/**
 * A VM was taken by another host and deleted there before its source had heard of either: the record was gone in one step. The source
 * took the move for one that never was, and ran a VM that its operator had deleted and nobody could reach (operators, seed 251).
 */
import test from 'ava'
import { type Dependencies, outcomeOf } from '../../../../node/features/moves/host/outcome.ts'
import { emptyMesh } from '../../../../node/state/mesh.ts'
import { emptySite } from '../../../../node/state/site.ts'
import type { Epoch } from '../../../../protocols/epoch.ts'

const vm = 'site-01JD0000000000000000000VM1'
const m = '01JD0000000000000000000MV1'
const promised: Epoch = [0, 1, 0, 1]

for (const [what, deletedUnder, how] of [
  ['a later epoch: another host has taken it', [0, 1, 0, 2], 'taken'],
  ['the epoch of the promise: nobody has', promised, undefined],
] as const)
  test(`a VM is gone that was deleted under ${what}`, (t) => {
    const site = { ...emptySite(), tombstones: [{ vm, epoch: [...deletedUnder] as Epoch }] }
    const deps = {
      self: 'source',
      agreement: { mesh: { state: emptyMesh() }, site: { state: site } },
      vms: { promiseOf: () => ({ vm, m, epoch: promised, disks: [] }) },
    } as unknown as Dependencies
    t.is(outcomeOf(deps, vm, m), how)
  })
