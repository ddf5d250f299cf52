import test from 'ava'
import { shortened } from '../../../node/base/text.ts'

test('a reason that is too long ends after a whole word, within its bound', (t) => {
  t.is(shortened('no space left on device', 23), 'no space left on device')
  t.is(shortened('no space left on device', 22), 'no space left on…')
  t.is(shortened('no space left on device', 17), 'no space left on…')
  t.is(shortened('at /srv/backups/harbour/till', 12), 'at /srv/bac…')
  t.is(
    shortened(`no reachable peer has image ${'a'.repeat(64)}`, 37),
    'no reachable peer has image aaaaaaaa…',
  )
  t.true(shortened('🐦'.repeat(9), 8).isWellFormed())
})
