/**
 * The contract of every driver's guests (node/drivers/guests.ts). The tests run it with the built-in drivers, and `godwit driver check`
 * with a program. Each case gets a driver without guests, and throws when it fails.
 */
import assert from 'node:assert/strict'
import { firstEpoch, nextPlacement } from '../../../protocols/epoch.ts'
import type { VmId } from '../../../protocols/ids.ts'
import type { Done } from '../../../protocols/outcome.ts'
import type { Machine, MachineConfig } from '../guests.ts'
import { type Ability, type Heartbeat, Host } from './host.ts'

export type Case = {
  readonly title: string
  readonly needs?: Ability
  readonly run: (host: Host) => Promise<void>
}

export const CASES: readonly Case[] = [
  {
    title: 'has no guests at first, and reports a stop of none at once',
    async run(host) {
      const { vm } = await host.opened.machine()
      assert.deepEqual(await host.inspect(), [])
      assert.deepEqual(await host.value((it, done) => it.usage(done)), [])
      assert.deepEqual(await host.said(vm), [])
      await host.powerOff(vm)
      await host.kill(vm)
      await host.value<void>((it, done) => it.forget(vm, done))
      assert.deepEqual(host.events, [])
    },
  },

  {
    title: 'runs a guest once, under its epoch, until it is powered off',
    async run(host) {
      const machine = await host.opened.machine()
      const { vm, epoch } = machine
      const started = await host.start(machine)
      like(started, { vm, epoch, state: 'running' })
      assert.deepEqual(await host.inspect(), [started])
      const again = { ok: false, failure: { code: 'ILLEGAL_STATE', state: 'running' } }
      like(await host.outcome((it, done: Done<Machine>) => it.start(machine, done)), again)
      like(await host.outcome((it, done: Done<void>) => it.forget(vm, done)), again)

      host.heard((await host.counted(vm, 2))[0], { kind: 'boot', count: 0 })
      const [usage, ...others] = await host.value((it, done: Done<{ vm: VmId; memoryBytes: number }[]>) =>
        it.usage(done),
      )
      assert.equal(usage?.vm, vm)
      if (host.has('load'))
        assert.ok((usage?.memoryBytes ?? 0) > 0, 'it reports no memory of a guest that runs')
      assert.equal(others.length, 0)

      let told = -1
      await host.value<void>((it, done) =>
        it.powerOff(vm, host.graceMs, (outcome) => {
          told = host.events.length
          done(outcome)
        }),
      )
      assert.equal(told, 1, 'exited is told before the power-off is answered')
      assert.deepEqual(host.events, [{ kind: 'exited', vm, epoch, why: 'shutdown' }])
      assert.deepEqual(await host.inspect(), [])
      host.heard((await host.said(vm)).at(-1)?.kind, 'off')
      await host.value<void>((it, done) => it.forget(vm, done))
      assert.deepEqual(await host.said(vm), [])
    },
  },

  {
    title: 'starts a guest again after power-offs and kills',
    async run(host) {
      const machine = await host.opened.machine()
      const { vm } = machine
      await host.start(machine)
      const first = (await host.counted(vm, 2)).at(-1)?.count ?? 0
      await host.powerOff(vm)
      const epoch = nextPlacement(firstEpoch(0))
      await host.start({ ...machine, epoch })
      const second = (await host.counted(vm, first + 2)).at(-1)?.count ?? 0
      await host.kill(vm)
      await host.start({ ...machine, epoch })
      neverBack(await host.counted(vm, second + 1))
      await host.kill(vm)
      const ends = host.events.map(({ why }) => why)
      assert.deepEqual(ends, ['shutdown', 'killed', 'killed'])

      const older = await host.outcome((it, done: Done<Machine>) => it.start(machine, done))
      like(older, { ok: false, failure: { code: 'STALE' } })
    },
  },

  {
    title: 'reports in time that a guest does not power off, and later that it did',
    async run(host) {
      const machine = await host.opened.machine()
      await host.start(machine)
      await host.counted(machine.vm, 1)
      const outcome = await host.outcome((it, done: Done<void>) => it.powerOff(machine.vm, 0, done))
      like(outcome, { ok: false, failure: { code: 'TIMEOUT', afterMs: 0 } })
      await host.powerOff(machine.vm)
      assert.equal(host.events.length, 1)
    },
  },

  {
    title: 'reports a guest that stops by itself',
    async run(host) {
      const machine = await host.opened.machine()
      const { vm, epoch } = machine
      await host.start(machine)
      await host.counted(vm, 1)
      await host.opened.crashGuest(vm)
      await host.opened.until(() => host.events.length > 0, 5_000)
      like(host.events, [{ kind: 'exited', vm, epoch, why: host.has('crash') ? 'crashed' : 'shutdown' }])
      assert.deepEqual(await host.inspect(), [])
      await host.start(machine)
      neverBack(await host.counted(vm, 1))
      await host.kill(vm)
    },
  },

  {
    title: 'pauses a guest until it is resumed, also over a restart of the peer',
    needs: 'pause',
    async run(before) {
      const machine = await before.opened.machine()
      const { vm } = machine
      const power = (host: Host, verb: 'pause' | 'resume' | 'reset'): Promise<void> =>
        host.value((it, done) => it[verb](vm, done))
      const off = await before.outcome((it, done: Done<void>) => it.pause(vm, done))
      like(off, { ok: false, failure: { code: 'ILLEGAL_STATE' } })
      await before.start(machine)
      await before.counted(vm, 1)
      await power(before, 'pause')
      await power(before, 'pause')
      like(before.changes, [{ vm, state: 'paused', paused: 'operator' }])
      const count = (await before.said(vm)).at(-1)?.count ?? 0
      await before.opened.end()

      const after = new Host(await before.opened.reopen())
      like(await after.inspect(), [{ vm, state: 'paused', paused: 'operator' }])
      after.heard((await after.said(vm)).at(-1)?.count, count)
      await power(after, 'resume')
      like(after.changes, [{ vm, state: 'running' }])
      await after.counted(vm, count + 1)
      if (after.has('reset')) await power(after, 'reset')
      await after.opened.until(() => true, 1)
      const said = await after.counted(vm, count + 2)
      neverBack(said)
      await power(after, 'pause')
      await after.powerOff(vm)
      like(after.events, [{ vm, why: 'shutdown' }], 'a paused guest goes on to shut down')
      after.heard(
        (await after.said(vm)).filter(({ kind }) => kind === 'boot').length,
        after.has('reset') ? 2 : 1,
      )
    },
  },

  {
    title: 'reports a guest that is asleep, wakes it, and shuts it down',
    needs: 'suspend',
    async run(before) {
      const machine = await before.opened.machine()
      const { vm } = machine
      const suspend = async (host: Host): Promise<void> => {
        await host.opened.suspendGuest?.(vm)
        await host.opened.until(() => host.changes.at(-1)?.paused === 'asleep', 5_000)
      }
      await before.start(machine)
      await before.counted(vm, 1)
      await suspend(before)
      await before.opened.end()

      const after = new Host(await before.opened.reopen())
      like(await after.inspect(), [{ vm, state: 'paused', paused: 'asleep' }])
      const count = (await after.said(vm)).at(-1)?.count ?? 0
      await after.value<void>((it, done) => it.resume(vm, done))
      like(after.changes, [{ vm, state: 'running' }])
      await after.counted(vm, count + 2)
      await suspend(after)
      await after.powerOff(vm)
      like(after.events, [{ vm, why: 'shutdown' }])
    },
  },

  {
    title: 'leaves guests running when the peer stops, and finds them again',
    needs: 'second guest',
    async run(before) {
      const machines = [await before.opened.machine(), await before.opened.machine()]
      const [stays, goes] = machines.map(({ vm }) => vm) as [VmId, VmId]
      for (const machine of machines) await before.start(machine)
      const running = await before.inspect()
      const count = (await before.counted(stays, 1)).at(-1)?.count ?? 0
      await before.opened.end()
      await before.opened.crashGuest(goes)

      const after = new Host(await before.opened.reopen())
      const found = await after.inspect()
      assert.deepEqual(
        after.events.map(({ vm, why }) => ({ vm, why })),
        [{ vm: goes, why: 'crashed' }],
      )
      assert.deepEqual(
        found,
        running.filter(({ vm }) => vm === stays),
      )
      assert.deepEqual(before.events, [])
      after.heard((await after.counted(stays, count + 2)).filter(({ kind }) => kind === 'boot').length, 1)
      const again = await after.outcome((it, done: Done<Machine>) =>
        it.start(machines[0] as MachineConfig, done),
      )
      like(again, { ok: false, failure: { code: 'ILLEGAL_STATE' } })
      await after.powerOff(stays)
      assert.equal(after.events.at(-1)?.why, 'shutdown')
      assert.deepEqual(await after.inspect(), [])
      assert.equal(after.events.length, 2, 'an end is told once')
    },
  },
]

/** Asserts a partial match: objects may have extra keys, but a list must have no extra items. */
function like(actual: object, expected: object, message?: string): void {
  assert.partialDeepStrictEqual(actual, expected, message)
  if (Array.isArray(actual)) assert.deepEqual(actual.slice((expected as unknown[]).length), [], message)
}

/** Asserts that the guest's counter never decreases, across all boots in a log. */
function neverBack(said: readonly Heartbeat[]): void {
  for (const [at, { count }] of said.entries()) {
    const before = said[at - 1]?.count ?? 0
    assert.ok(count >= before, `${count} after ${before}`)
  }
}
