import test from 'ava'
import { slownessOf } from '../../../node/base/slowness.ts'

test('the wait for a CPU counts once, although it also makes most tries longer', (t) => {
  t.is(slownessOf([5, 1.8, 4, 9, 4], { ranNs: 100, waitedNs: 160 }), 2)
})

test('on an idle host, and on a kernel without these counts, the speed of the CPU decides', (t) => {
  t.is(slownessOf([0.9], { ranNs: 100, waitedNs: 10 }), 0.5)
  t.is(slownessOf([0.9], { ranNs: 0, waitedNs: 0 }), 0.5)
})
