/** What a transfer makes of a guest's pauses, of its clock afterwards, and of the end of a QEMU. */
import test from 'ava'
import type { QmpEvent } from '../../../../node/drivers/qemu/qmp.ts'
import { setClock } from '../../../../node/drivers/qemu/transfer/announcement.ts'
import { lastWords } from '../../../../node/drivers/qemu/transfer/last-words.ts'
import { Pauses } from '../../../../node/drivers/qemu/transfer/pauses.ts'

test('only a pause of the move counts, by the times of its events', (t) => {
  const ended = [] as number[]
  const handlers = [] as ((event: QmpEvent) => void)[]
  let isKeptPaused = true
  const qmp = { onEvent: (handler: (event: QmpEvent) => void) => (handlers.push(handler), () => {}) }
  const pauses = new Pauses(
    qmp,
    () => isKeptPaused,
    (ms) => ended.push(ms),
  )
  const happen = (events: Record<string, number>): void => {
    for (const [name, atMs] of Object.entries(events)) handlers[0]?.({ name, atMs, data: { action: 'stop' } })
  }
  happen({ STOP: 0, RESUME: 5_000 })
  isKeptPaused = false
  happen({ BLOCK_IO_ERROR: 6_000, STOP: 6_000, RESUME: 9_000 })
  happen({ STOP: 10_000 })
  t.is(pauses.stoppedAtMs, 10_000)
  happen({ RESUME: 21_200 })
  t.deepEqual([ended, pauses.stoppedAtMs], [[11_200], undefined])
})

const CLOCKS = [
  // The host is synchronised, the guest's clock is off by, it is set.
  [true, -60_000, true],
  [true, 60_000, true],
  [true, 0, false],
  [false, -60_000, false],
  [undefined, -60_000, true],
  [undefined, 60_000, false],
] as const

test('a clock that is off is set, and never from a host that is not synchronised', async (t) => {
  for (const [isSynchronised, offMs, isSet] of CLOCKS) {
    const commands: string[] = []
    const execute = async (name: string): Promise<unknown> => (
      commands.push(name),
      (Date.now() + offMs) * 1e6
    )
    await setClock({ execute }, async () => isSynchronised)
    t.is(commands.includes('guest-set-time'), isSet, `${isSynchronised} ${offMs}`)
  }
})

test('the end of a QEMU is told with its last line, however long those before it are', (t) => {
  const last = 'qemu-system-x86_64: load of migration failed: Invalid argument'
  t.is(lastWords('source', ['warning: old', 'Killed'], 137), 'QEMU at the source was ended by SIGKILL')
  t.is(
    lastWords('destination', ['qemu-system-x86_64: Size mismatch: pc.ram', last], 1),
    'QEMU at the destination has ended: Size mismatch: pc.ram; load of migration failed: Invalid argument',
  )
  t.is(
    lastWords('destination', ['x'.repeat(300), last], 1),
    'QEMU at the destination has ended: load of migration failed: Invalid argument',
  )
})
