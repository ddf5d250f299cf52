import test from 'ava'
import { stateFrom } from '../../../../node/drivers/qemu/run-state.ts'

const arrival = { m: 'one', isComplete: true }
const waking = { ...arrival, isWaking: true }
const held = { state: 'held', arrived: 'one' }

const ROWS: readonly (readonly [string, string, Parameters<typeof stateFrom>[1], object])[] = [
  ['has arrived', 'paused', { arrival }, held],
  ['has arrived with a disk error', 'io-error', { arrival }, held],
  ['was about to be woken', 'paused', { arrival: waking }, held],
  ['was woken by an older version', 'running', { arrival }, { state: 'running' }],
  ['was woken, and fell asleep', 'suspended', { arrival: waking }, { state: 'paused', paused: 'asleep' }],
  ['was woken, and crashed', 'guest-panicked', { arrival: waking }, { state: 'paused', paused: 'crashed' }],
  ['is in the pause of its move', 'finish-migrate', {}, { state: 'running' }],
  ['leaves asleep', 'finish-migrate', { paused: 'asleep' }, { state: 'paused', paused: 'asleep' }],
  ['was sent', 'postmigrate', {}, { state: 'held' }],
  ['was sent paused', 'postmigrate', { paused: 'operator' }, { state: 'held', paused: 'operator' }],
  ['was taken back', 'postmigrate', { isTakenBack: true }, { state: 'paused', paused: 'operator' }],
  ['was resumed after that', 'running', { paused: 'asleep', isTakenBack: true }, { state: 'running' }],
]

for (const [what, status, record, state] of ROWS)
  test(`the state of a guest that ${what}`, (t) => void t.deepEqual(stateFrom(status, record), state))
