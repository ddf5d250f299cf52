import { execFile } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import test from 'ava'
import { LoopDelays } from '../../../node/base/loop-delays.ts'

/** Blocks the thread without using the CPU. */
const block = (ms: number): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

test.serial('measures a long turn that ends before any timer is due', async (t) => {
  const delays = new LoopDelays()
  await sleep(10)
  block(120)
  await sleep(10)
  t.true(delays.take().max >= 0.12)
  t.deepEqual(delays.take(), { mean: 0, p99: 0, max: 0 })
  t.true(delays.longestSeconds() >= 0.12)
})

test.serial('does not count the time for which the loop waits for events', async (t) => {
  const delays = new LoopDelays()
  await sleep(1_100)
  const { mean } = delays.take()
  t.true(mean > 0 && mean < 0.06, `the mean is ${mean} s`)
})

test.serial('notices that the process was stopped while it waited', async (t) => {
  const delays = new LoopDelays()
  await promisify(execFile)('sh', ['-c', 'sleep 0.1; kill -STOP $PPID; sleep 1; kill -CONT $PPID'])
  await sleep(10)
  t.true(delays.longestSeconds() >= 0.7)
})
