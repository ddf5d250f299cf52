/** Moves of one command overlap where that slows down none of them. The peer keeps no plan, so the command runs the rule here. */
import test, { type ExecutionContext } from 'ava'
import type { PlanStepView } from '../../../node/rpc/views.ts'
import { ok } from '../../../protocols/outcome.ts'
import { fakeIo, jobView, refusing, served, spec, type, vmView } from './support.ts'

const DEPENDS_ON: Readonly<Record<string, string[]>> = { web: ['db'] }
const jobOf = (name: string): string => name.toUpperCase().padStart(26, '0')
/** Each job is looked at so often before it is done. */
const LOOKS = 60

type Scene = {
  readonly atOnce: number
  readonly phase?: string
  readonly flags?: readonly string[]
  readonly interrupts?: true
}

/** @returns Each start, with the jobs that ran then and those that it was to wait for. */
async function moved(t: ExecutionContext, { atOnce, phase = 'seeding', flags = [], interrupts }: Scene) {
  const looks = new Map<string, number>()
  const starts: string[] = []
  const namesOf = (jobs: readonly string[]): string => jobs.join().replaceAll('0', '').toLowerCase()
  const io = fakeIo()
  const peer = await served({
    'vm.move-batch': refusing({ code: 'UNSUPPORTED', what: 'vm.move-batch' }),
    'vm.show': ({ name }: { name: string }) =>
      ok({ vm: { ...vmView, name, id: name }, spec: { ...spec, dependsOn: DEPENDS_ON[name] ?? [] } }),
    'vm.forecast': { host: 'heron', wireBytes: 1, bytesPerSecond: 1, seconds: 1, downtimeSeconds: 1, atOnce },
    'vm.move': ({ name, after = [] }: { name: string; after?: string[] }) => {
      const running = [...looks].filter(([, count]) => count < LOOKS).map(([job]) => job)
      starts.push(`${name} beside [${namesOf(running)}] after [${namesOf(after)}]`)
      looks.set(jobOf(name), 0)
      return ok({ job: jobOf(name) })
    },
    'job.show': ({ name: id }: { name: string }) => {
      const count = (looks.get(id) ?? 0) + 1
      looks.set(id, count)
      if (interrupts && count === 3) io.interrupt()
      return ok({ ...jobView, id, phase, state: count < LOOKS ? 'running' : 'done' })
    },
  })
  t.teardown(() => peer.end())
  return { starts, ...(await type(peer, ['vm', 'move', 'web', 'db', 'cache', '--to', 'hill', ...flags], io)) }
}

test('moves that fill the link go one after the other', async (t) => {
  t.like(await moved(t, { atOnce: 1 }), {
    exit: 0,
    starts: ['db beside [] after []', 'web beside [] after []', 'cache beside [] after []'],
  })
})

test('where there is room they go side by side, and a guest waits for those that it depends on', async (t) => {
  t.like(await moved(t, { atOnce: 3 }), {
    exit: 0,
    starts: ['db beside [] after []', 'web beside [db] after [db]', 'cache beside [db,web] after []'],
  })
  const { starts } = await moved(t, { atOnce: 2 })
  t.notRegex(starts[2] ?? '', /db,web/)
})

const IN_ORDER = [
  'db beside [] after []',
  'web beside [db] after [db]',
  'cache beside [db,web] after [db,web]',
]

test('all send their data before the hours of the change, and then change hosts in order', async (t) => {
  const flags = ['--cutover-window', '02:00-04:00']
  t.like(await moved(t, { atOnce: 1, phase: 'waiting', flags }), { exit: 0, starts: IN_ORDER })
})

test('with --detach the peers keep the order', async (t) => {
  t.like(await moved(t, { atOnce: 1, flags: ['--detach'] }), { exit: 0, starts: IN_ORDER })
})

test('after Ctrl-C no more moves start, and the command names them', async (t) => {
  const { exit, starts, stderr } = await moved(t, { atOnce: 1, interrupts: true })
  t.is(exit, 130)
  t.is(starts.length, 1)
  t.regex(stderr, /Not started: web cache/)
})

const step = (name: string, state: PlanStepView['state']): PlanStepView => ({
  name,
  typed: name,
  state,
  job: state === 'pending' ? '' : jobOf(name),
  code: '',
  error: '',
})

test('--detach prints one id for each VM, and in JSON that of their batch', async (t) => {
  const peer = await served({
    'job.show': { ...jobView, steps: [step('db', 'running'), step('web', 'running')] },
  })
  t.teardown(() => peer.end())
  const line = ['vm', 'move', 'web', 'db', '--to', 'hill', '--detach']
  t.like(await type(peer, line), { exit: 0, stdout: `${jobOf('db')}\n${jobOf('web')}\n` })
  t.like(JSON.parse((await type(peer, [...line, '--json'])).stdout), {
    items: ['db', 'web'].map((name) => ({ job: jobOf(name), batch: jobView.id })),
  })
})

for (const [presses, said] of [
  [1, /Job 01JD\w+ continues\. To follow it/],
  [2, /Job 01JD\w+ was cancelled/],
] as const)
  test(`where a peer keeps the plan, Ctrl-C ${presses === 1 ? 'leaves it running' : 'twice cancels it'}`, async (t) => {
    const io = fakeIo()
    const cancelled: string[] = []
    let left: number = presses
    const peer = await served({
      'job.cancel': ({ name }: { name: string }) => ok({ ...jobView, id: cancelled.push(name) && name }),
      'job.show': ({ name: id }: { name: string }) => {
        if (id !== jobView.id) for (; left > 0; left--) io.interrupt()
        const steps = id === jobView.id && { steps: [step('db', 'running'), step('web', 'pending')] }
        return ok({ ...jobView, id, ...steps, state: cancelled.length > 0 ? 'cancelled' : 'running' })
      },
    })
    t.teardown(() => peer.end())
    const { exit, stderr } = await type(peer, ['vm', 'move', 'web', 'db', '--to', 'hill'], io)
    t.is(exit, 130)
    t.regex(stderr, said)
    t.notRegex(stderr, /Not started/)
    t.deepEqual(cancelled, presses === 1 ? [] : [jobView.id])
  })
