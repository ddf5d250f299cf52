/** The verdicts on machines that show one identity. */
import test from 'ava'
import { type Cloned, Clones, type Newcomer, STARTS_MAX } from '../../protocols/clones.ts'
import { fc, testProp } from '../properties.ts'

const PEER = 'box'

/** An observer whose clock advances with each handshake. */
class Observer {
  saved: Cloned[] = []
  nowMs = 0
  clones = this.restart()

  restart(): Clones {
    return (this.clones = new Clones(this.saved, (all) => (this.saved = all)))
  }

  /** `answering` has the starts that would answer if they were asked. */
  meets(
    starts: string,
    address: string,
    answering: readonly string[] = [],
    begunMs = this.nowMs + 1,
  ): string {
    const newcomer = { peer: PEER, starts: starts.split(' '), address, begunMs } as unknown as Newcomer
    this.nowMs += 2
    const verdict = this.clones.judge(newcomer, this.nowMs)
    if (verdict !== 'ask') return verdict
    const answers = answering.includes(this.clones.currentStart(PEER) ?? '')
    this.clones[answers ? 'answered' : 'restarted'](newcomer, this.nowMs)
    return answers ? 'refuse' : 'accept'
  }
}

test('a clone that the operator has chosen is no longer reported', (t) => {
  const observer = new Observer()
  observer.meets('b a', 'first')
  t.is(observer.meets('c a', 'second', ['b']), 'refuse')
  t.is(observer.meets('fresh', 'second'), 'accept')
  t.deepEqual(observer.clones.active(observer.nowMs), [])
})

test('the machine that was known first is kept, also after both and the observer have restarted', (t) => {
  const observer = new Observer()
  t.is(observer.meets('b a', 'first'), 'accept')
  t.is(observer.meets('c a', 'second', ['b']), 'refuse')
  t.deepEqual(observer.clones.active(observer.nowMs), [{ peer: PEER, kept: 'first', refused: ['second'] }])
  observer.restart()
  t.is(observer.meets('e c a', 'third'), 'refuse')
  t.is(observer.meets('d b a', 'first'), 'accept')
  t.deepEqual(observer.clones.active(observer.nowMs), [{ peer: PEER, kept: 'first', refused: ['third'] }])
  t.deepEqual(observer.clones.active(observer.nowMs + 300_000), [])
})

test('a machine that was cut off when its clone came gets its place back', (t) => {
  const observer = new Observer()
  observer.meets('a', 'first')
  t.is(observer.meets('b a', 'second'), 'accept')
  t.is(observer.meets('a', 'first'), 'evict')
  t.is(observer.meets('b a', 'second'), 'refuse')
  t.is(observer.meets('c a', 'first'), 'accept')
})

test('a clone that was known first stays, although it descends from the refused start', (t) => {
  const observer = new Observer()
  observer.meets('b a', 'copy')
  t.is(observer.meets('a', 'original', ['b']), 'refuse')
  t.is(observer.meets('c b a', 'copy'), 'accept')
  t.is(observer.meets('d a', 'original'), 'refuse')
})

test('a clone that has forgotten its starts is accepted only when the other machine is off', (t) => {
  const observer = new Observer()
  observer.meets('a', 'first')
  observer.meets('b a', 'second', ['a'])
  t.is(observer.meets('x', 'second', ['a']), 'refuse')
  t.is(observer.meets('y', 'second'), 'accept')
})

testProp(
  'one machine is never a clone, whatever its restarts, addresses, lost records and late handshakes',
  [
    fc.array(fc.constantFrom('restart', 'restore', 'begin', 'finish', 'finish-newest', 'observer'), {
      size: 'medium',
    }),
  ],
  (t, steps) => {
    const observer = new Observer()
    let starts = ['0']
    const handshakes: { starts: string; begunMs: number }[] = []
    for (const [at, step] of steps.entries()) {
      if (step === 'restart') starts = [`${at + 1}`, ...starts].slice(0, STARTS_MAX)
      if (step === 'restore') starts = [`${at + 1}`, ...starts.slice(2)]
      if (step === 'observer') observer.restart()
      if (step === 'begin') handshakes.push({ starts: starts.join(' '), begunMs: ++observer.nowMs })
      if (!step.startsWith('finish')) continue
      const done = step === 'finish' ? handshakes.shift() : handshakes.pop()
      if (done !== undefined) observer.meets(done.starts, `address ${at}`, starts.slice(0, 1), done.begunMs)
    }
    t.deepEqual(observer.saved, [])
    t.is(observer.meets(starts.join(' '), 'last'), 'accept')
  },
  { numRuns: 2_000 },
)
