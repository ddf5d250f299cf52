/** The advice of `status` for VMs that were recovered from lost sites. */
import test from 'ava'
import { forRecovered } from '../../../../node/features/monitoring/problems/recovered-sites.ts'
import { known } from './examples.ts'

const recoveredFrom = (from: string, isBack = true) => ({
  id: 'id',
  name: 'db',
  was: 'db',
  from,
  to: 'harbour',
  host: 'id',
  start: true,
  atMs: 0,
  lostMs: 12_000,
  isAutomatic: false,
  isAway: true,
  ...(isBack && { backMs: 1 }),
})

test('every site that is back is named, so that a refused return hides no other', (t) => {
  const others = [recoveredFrom('hill'), recoveredFrom('isle', false), recoveredFrom('cove')]
  t.deepEqual(forRecovered([recoveredFrom('hill'), ...others], known({})), {
    next: ['godwit', 'site', 'return', 'hill'],
    does: 'move the VMs of hill back; do the same for cove',
  })
  t.is(forRecovered([recoveredFrom('hill')], known({})).does, 'move the VMs of hill back')
})
