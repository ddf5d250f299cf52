import test from 'ava'
import { appliedOf, compareSpecs, keepingMacs } from '../../../node/vm/spec/applied-spec.ts'
import { vmSpec } from '../../../node/vm/spec/spec-checks.ts'

const MAC = '52:54:12:34:56:78'
const specWith = (nic: object) =>
  vmSpec.parse({ name: 'web', disks: [{ image: 'base' }], nics: [{ kind: 'user', ...nic }] })

test('the MAC address that a restore has kept is no drift, and outlasts a change of its card', (t) => {
  const file = specWith({})
  const next = specWith({ forwards: ['8080:80'] })
  const restored = { ...specWith({ mac: MAC }), applied: appliedOf(file, undefined) }
  t.deepEqual(compareSpecs(restored, file, undefined, false).keys, [])
  t.deepEqual(compareSpecs(restored, next, undefined, false).keys, [{ key: 'nics', kind: 'change' }])
  t.is(keepingMacs(restored, next).nics[0]?.mac, MAC)
})

test('a MAC address that the file had goes when the file drops it', (t) => {
  const before = specWith({ mac: MAC })
  const live = { ...before, applied: appliedOf(before, undefined) }
  t.deepEqual(compareSpecs(live, specWith({}), undefined, false).keys, [{ key: 'nics', kind: 'change' }])
  t.is(keepingMacs(live, specWith({})).nics[0]?.mac, undefined)
})

test('the bar of a transfer is no drift, and is not overwritten', (t) => {
  const file = specWith({})
  const barred = { ...file, barred: 'it was transferred', applied: appliedOf(file, undefined) }
  for (const overwrites of [false, true])
    t.deepEqual(compareSpecs(barred, file, undefined, overwrites).keys, [])
})
