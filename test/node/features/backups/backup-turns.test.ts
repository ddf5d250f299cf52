/** The turns of scheduled backups: more are due than a peer runs at once, and the peer restarts. */
import test from 'ava'
import { BackupTurns } from '../../../../node/features/backups/backup-turns.ts'
import { failed, ok } from '../../../../protocols/outcome.ts'
import { World } from '../../../../simulator/world.ts'

const rule = { to: '/mnt/usb', via: 'hill/crane', every: '1m' }

function busyPeer() {
  const world = new World(1)
  const turns = new BackupTurns({ clock: world.clock(0), events: { record() {} } })
  const why = (vm: string): string => turns.request({ vm, rule }, 'shop').backup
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

test('a failure stands through a restart of the writer, until its next turn has ended', (t) => {
  const world = new World(1)
  const peer = () => new BackupTurns({ clock: world.clock(0), events: { record() {} } })
  const host = peer()
  const reported = (writer: BackupTurns): string | undefined => {
    world.run(world.nowMs + 15_000)
    for (const { answered, vm } of host.toAsk([{ vm: 'a', name: 'till', rule }]))
      answered(ok(writer.request({ vm, rule }, 'shop')))
    return host.marksOf('a').backupFault?.why
  }
  const earlier = peer()
  const restarted = peer()
  t.is(reported(earlier), undefined)
  earlier.end(earlier.begin('a /mnt/usb'), failed({ code: 'USAGE', why: 'no room' }))
  t.is(reported(earlier), 'no room')
  t.is(reported(restarted), 'no room')
  restarted.end(restarted.begin('a /mnt/usb'), ok(60_000))
  t.is(reported(restarted), undefined)
})

test('the writer answers with more of an error than gossip carries', (t) => {
  const { endFirst, why } = busyPeer()
  const error = 'x'.repeat(500)
  endFirst?.(failed({ code: 'USAGE', why: error }))
  t.is(why('a'), error)
})

test('neither slow sites nor first backups take the slots of others', (t) => {
  const turns = new BackupTurns({ clock: new World(1).clock(0), events: { record() {} } })
  const begins = (vm: string, site: string) => {
    turns.request({ vm, rule }, site)
    const key = turns.admitted().find((each) => each.startsWith(`${vm} `))
    return key === undefined ? undefined : turns.begin(key)
  }
  const sites = Array.from({ length: 20 }, (_, at) => `slow${at}`)
  const begun = sites.map((site) => ['a', 'b', 'c'].filter((vm) => begins(vm + site, site)).length)
  t.deepEqual(begun, [...Array<number>(6).fill(2), ...Array<number>(14).fill(1)])

  for (const vm of ['first', 'second']) turns.requeueAsFirst(begins(vm, 'fast')!)
  t.truthy(begins('first', 'fast') && begins('second', 'fast'))
  t.truthy(begins('later', 'fast'), 'the first backups of its own site leave it a slot')
})
