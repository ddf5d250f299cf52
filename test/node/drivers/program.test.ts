/** Driver programs: their specs, the contract with a program in memory, and calls of small scripts. Real ones: test/drills/containers/runtimes.test.ts. */
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { textOf } from '../../../node/base/files.ts'
import { runProgram } from '../../../node/base/program.ts'
import { type Program, programAt } from '../../../node/drivers/program/calls.ts'
import { checkProgram } from '../../../node/drivers/program/check.ts'
import { openProgram } from '../../../node/drivers/program/driver.ts'
import { type Report, subjectOf, type Verb } from '../../../node/drivers/program/protocol.ts'
import { changeSpec } from '../../../node/vm/spec/changed-spec.ts'
import { newSpec, vmSpec } from '../../../node/vm/spec/spec-checks.ts'
import { firstEpoch } from '../../../protocols/epoch.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import { realUntil } from '../../contracts/until.ts'

const spec = vmSpec.parse({ name: 'web', runtime: 'toy', settings: { vmid: 101 } })

type Effects = Partial<Record<Verb, Report['state']>>

function toy(faults: Effects = {}): Program & { states: Map<string, Report['state']> } {
  const effects: Effects = {
    create: 'stopped',
    stop: 'stopped',
    kill: 'crashed',
    pause: 'paused',
    remove: 'absent',
    ...faults,
  }
  const states = new Map<string, Report['state']>()
  return {
    states,
    describe: async () => ({ protocol: 1, can: ['pause', 'reset', 'load', 'crash'] }),
    inspect: async (all) => all.map(({ id }) => ({ id, state: states.get(id) ?? 'absent', memoryBytes: 1 })),
    order: async (verb, { id }) => states.set(id, effects[verb] ?? 'running'),
  }
}

function folderFor(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-program-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  return folder
}

function script(t: ExecutionContext, text: string): string {
  const path = join(folderFor(t), 'program')
  writeFileSync(path, `#!/bin/sh\n${text}\n`, { mode: 0o755 })
  return path
}

async function faultsOf(program: Program): Promise<string> {
  const terms = {
    program,
    spec,
    signal: new AbortController().signal,
    mayUseExisting: async () => false,
    lookMs: 5,
  }
  const verdicts = await Array.fromAsync(checkProgram(terms))
  return verdicts.flatMap(({ result, why }) => (result === 'failed' ? why : [])).join('\n')
}

test('a spec for a program has no key that would have no effect, and keeps its settings', (t) => {
  const refused = (keys: object): unknown =>
    newSpec.safeParse({ name: 'web', ...keys }).error?.issues[0]?.path[0]
  for (const keys of [
    { disks: [{ volume: 'data' }] },
    { nics: [{ kind: 'user' }] },
    { protect: { rpo: '1h' } },
    { firmware: 'uefi' },
  ])
    t.is(refused({ runtime: 'toy', ...keys }), Object.keys(keys)[0])
  t.is(refused({}), 'disks')
  t.is(refused({ disks: [{ image: 'a' }], settings: {} }), 'settings')
  t.deepEqual(spec.settings, { vmid: '101' })
  t.true(changeSpec(spec, { cpus: 2 }).ok)
  t.false(changeSpec(spec, { settings: { vmid: 102 } }).ok)
})

test('the check passes a right program, leaves nothing, and finds wrong ones', async (t) => {
  const right = toy()
  t.is(await faultsOf(right), '')
  t.deepEqual(new Set(right.states.values()), new Set(['absent']))
  t.regex(await faultsOf(toy({ pause: 'running' })), /after pause, inspect reports it as running/)
  t.regex(await faultsOf(toy({ remove: 'stopped' })), /check-\w+ is left/)
  t.regex(
    await faultsOf({ ...right, inspect: async () => [{ id: '', state: 'running' }] }),
    /the check would kill it$/,
  )
})

test('neither a reboot nor silence is an end, and what existed is not removed', async (t) => {
  const program = toy()
  const driver = await openProgram({ runtime: 'toy', program, folder: folderFor(t) })
  const events: string[] = []
  driver.guests.onEvent(({ kind }) => events.push(kind))
  program.states.set('a', 'stopped')
  await toPromise((done) =>
    driver.guests.start({ vm: 'a', name: 'web', epoch: firstEpoch(0), spec, disks: [] }, done),
  )
  for (const [state, event] of [
    ['stopped'],
    ['running'],
    ['unknown'],
    ['unknown'],
    ['stopped'],
    ['stopped', 'exited'],
    ['running', 'found'],
  ] as const) {
    program.states.set('a', state)
    await driver.look()
    t.is(events.pop(), event)
    t.is(driver.guests.whyUnknown?.('a') !== undefined, state === 'unknown')
  }
  await toPromise<void>((done) => driver.disks.remove('a', done))
  t.is(program.states.get('a'), 'running')
})

test('whatever is wrong with an answer means unknown', async (t) => {
  for (const [text, why, mode = 0o755] of [
    ['echo one >&2; printf "no\\033daemon\\n" >&2; exit 3', /^inspect: no daemon$/],
    ['true', /not JSON: it is empty/],
    [`echo '{"workloads": []}'`, /leaves out/],
    [`echo '{"workloads": [{"id": "a", "state": "off"}]}'`, /workloads.0.state/],
    ['yes', /more than 1048576 bytes/],
    ['true', /chmod go-w/, 0o775],
  ] as const) {
    const path = script(t, text)
    chmodSync(path, mode)
    const [report] = await programAt(path).inspect([subjectOf('a', spec)])
    t.is(report?.state, 'unknown')
    t.regex(report?.why ?? '', why)
  }
})

test('a limit ends the children of a program too', async (t) => {
  const path = script(t, 'sleep 60 & echo $! >"$0.pid"; yes')
  await t.throwsAsync(runProgram([path], { hasOwnGroup: true, outputBytesMax: 1 }))
  await realUntil(() => textOf(`/proc/${Number(textOf(`${path}.pid`))}/cmdline`) === '', 30_000)
})
