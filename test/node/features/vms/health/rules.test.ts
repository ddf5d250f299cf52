/** When a guest is unhealthy, and when it is restarted. */
import test from 'ava'
import { markOf, newWatch, type Sight, step } from '../../../../../node/features/vms/health/rules.ts'
import { healthRuleOf } from '../../../../../node/vm/health.ts'

const RULE = healthRuleOf({ checks: ['true'], failures: 2, startPeriod: '30s' })

/** A guest whose checks answer at once, and that is there again a second after it was ended. */
class Run {
  watch = newWatch(1, undefined, 0)
  seconds = 0
  rule = RULE
  obeys = true

  /** @returns The effects besides tries, each after its second. */
  for(seconds: number, why: string, seen: Partial<Sight> = {}): string[] {
    const log: string[] = []
    for (const end = this.seconds + seconds; this.seconds < end; this.seconds++) {
      const sight: Sight = { guest: this.watch.guest, state: 'running', isHeldUp: false, ...seen }
      const nowMs = this.seconds * 1_000
      let effects = step(this.watch, { kind: 'tick' }, sight, this.rule, nowMs)
      if (effects[0]?.kind === 'try')
        effects = step(this.watch, { kind: 'tried', why }, sight, this.rule, nowMs)
      log.push(...effects.flatMap(({ kind }) => (kind === 'restarted' ? [] : `${this.seconds} ${kind}`)))
      if (effects.some(({ kind }) => kind === 'kill' || (kind === 'shut-down' && this.obeys)))
        this.watch = newWatch(sight.guest + 1, this.watch, nowMs + 1_000)
    }
    return log
  }
}

test('a guest that never answers is restarted with back-off, up to the limit', (t) => {
  const run = new Run()
  t.deepEqual(run.for(3_600, 'no'), [
    '40 unhealthy',
    '40 shut-down',
    '81 unhealthy',
    '111 shut-down',
    '152 unhealthy',
    '212 shut-down',
    '253 unhealthy',
    '253 given-up',
  ])
  t.deepEqual(markOf(run.watch), { state: 'given-up', why: 'no', restarts: 3 })
  t.is(markOf(newWatch(run.watch.guest, run.watch, 0)).state, 'given-up', 'a restart of the peer keeps it')
  t.like(markOf(newWatch(99, run.watch, 0)), { state: 'starting', restarts: 0 }, "an operator's does not")
  run.for(500, '')
  t.like(markOf(run.watch), { state: 'healthy', restarts: 3 })
  run.for(200, '')
  t.is(markOf(run.watch).restarts, 0)
})

test('the first success ends the start period, and a guest that ignores its power button is killed', (t) => {
  const run = Object.assign(new Run(), { obeys: false })
  run.for(5, '')
  t.deepEqual(run.for(50, 'no'), ['20 unhealthy', '20 shut-down', '50 kill'])
})

test('nothing counts against a guest that is held up or paused', (t) => {
  for (const seen of [{ isHeldUp: true }, { state: 'paused' }, { state: 'stopping' }] as const) {
    const run = new Run()
    t.deepEqual(run.for(600, 'no', seen), [])
    t.deepEqual(run.for(25, 'no'), [], 'its start period has stood still')
  }
})

test('a check does not count if the guest was held up while it ran', (t) => {
  const watch = { ...newWatch(1, undefined, 0), hasSucceeded: true }
  const sight = { guest: 1, state: 'running', isHeldUp: false } as const
  t.deepEqual(step(watch, { kind: 'tick' }, sight, RULE, 0), [{ kind: 'try' }])
  step(watch, { kind: 'tick' }, { ...sight, isHeldUp: true }, RULE, 1_000)
  step(watch, { kind: 'tried', why: 'no' }, sight, RULE, 2_000)
  t.is(watch.failures, 0)
})

test('with 0 restarts it is only reported', (t) => {
  const run = Object.assign(new Run(), { rule: { ...RULE, restarts: 0 } })
  t.deepEqual(run.for(600, 'no'), ['40 unhealthy'])
  t.deepEqual(run.for(10, ''), ['600 healthy'])
})

test('a watchdog restarts with back-off and without a limit, but not during a move', (t) => {
  const run = Object.assign(new Run(), { rule: healthRuleOf() })
  t.deepEqual(run.for(10, '', { state: 'fired', isHeldUp: true }), ['0 unhealthy'])
  t.deepEqual(
    run.for(500, '', { state: 'fired' }).filter((line) => line.endsWith('kill')),
    ['10 kill', '41 kill', '102 kill', '223 kill', '464 kill'],
  )
})

test('a peer that has restarted during a restart asks the guest again', (t) => {
  const run = Object.assign(new Run(), { watch: newWatch(1, { guest: 1, restarts: 2, phase: 'ending' }, 0) })
  t.deepEqual(run.for(1, 'no'), ['0 shut-down'])
  t.is(run.watch.restarts, 2)
})
