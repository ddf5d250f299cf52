import test from 'ava'
import { simulated } from '../../pairs/simulated.ts'

test('an empty place does not mean the current folder', (t) =>
  simulated(async (stage) => {
    const { code, err } = await stage.type({ peer: 'harbour-1' }, ['vm', 'backup', 'till', '--to', ''])
    t.is(code, 2)
    t.regex(err, /the place of the backups is empty/)
  }))
