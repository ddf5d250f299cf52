/** More scheduled backups are due than a peer runs at once. */
import test from 'ava'
import { BackupTurns } from '../../../../node/features/backups/backup-turns.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { World } from '../../../../simulator/world.ts'

const rule = { to: '/mnt/usb', via: 'hill/crane', every: '1m' }

function busyPeer() {
  const world = new World(1)
  const turns = new BackupTurns({ clock: world.clock(0), events: { record() {} } })
  const why = (vm: string): string => turns.request(vm, rule).backup
  const admitted = () => turns.admitted().map((key) => key[0])
  for (const vm of ['a', 'b']) why(vm)
  const [endFirst] = turns.admitted().map((key) => turns.end.bind(turns, turns.begin(key)))
  const askFor = (seconds: number, vms: string[]): void => {
    for (let left = seconds; left > 0; left -= 10) {
      vms.forEach(why)
      world.run(world.nowMs + 10_000)
    }
  }
  return { admitted, askFor, endFirst, why }
}

test('a backup is reported once it has waited longer than its interval, and the longest waiting goes first', (t) => {
  const { admitted, askFor, endFirst, why } = busyPeer()
  askFor(50, ['c'])
  t.is(why('c'), '')
  askFor(20, ['d', 'c'])
  t.deepEqual(['a', 'c', 'd'].filter(why), ['c'])
  endFirst?.(ok(0))
  t.deepEqual(admitted(), ['b', 'c'], 'the free slot waits for no request')
  askFor(10, ['a', 'd', 'c'])
  t.deepEqual(admitted(), ['b', 'c'])
})

test('a backup for which no host asks any more holds up no other', (t) => {
  const { admitted, askFor, endFirst } = busyPeer()
  askFor(10, ['c'])
  askFor(20, ['d'])
  endFirst?.(ok(0))
  t.deepEqual(admitted(), ['b', 'd'])
})
