/** A VM whose move only waits takes the commands for its guest, and arrives as they have left it. */
import test from 'ava'
import type { VmView } from '../../../../node/rpc/views.ts'
import { Mesh } from '../../mesh.ts'

/** Its hours begin in one to two minutes. */
function waitingMove(mesh: Mesh, name: string, to: string): string {
  const now = Math.floor(mesh.context('aa-1').ports.clock.wallMs() / 60_000)
  const window = { from: (now + 2) % 1_440, until: (now + 60) % 1_440 }
  const { job } = mesh.value<{ job: string }>('aa-1', 'vm.move', { name, to, mode: 'live', window })
  mesh.phaseIs('aa-1', job, 'waiting')
  return job
}

const paramsOf = (verb: string, name: string): object =>
  verb === 'stop' || verb === 'restart' ? { name, kill: false } : { name }
const shown = (mesh: Mesh, at: string, name: string): VmView =>
  mesh.value<{ vm: VmView }>(at, 'vm.show', { name }).vm
const boots = (mesh: Mesh, id: string): number =>
  mesh.world.trace.filter((line) => line.includes(`${id} runs under`)).length

/** Commands before the move and while it waits; the state and the number of boots in the end. */
const CASES = [
  { name: 'stopped', before: [], during: ['stop'], state: 'stopped', boots: 1 },
  { name: 'started', before: ['stop'], during: ['start'], state: 'running', boots: 2 },
  { name: 'cycled', before: [], during: ['stop', 'start', 'restart'], state: 'running', boots: 3 },
  { name: 'paused', before: [], during: ['pause'], state: 'paused', boots: 1 },
  { name: 'resumed', before: ['pause'], during: ['resume'], state: 'running', boots: 1 },
] as const

for (const [to, typedAt] of [
  ['aa-2', 'bb-2'],
  ['bb-1', 'aa-2'],
] as const)
  test(`guests arrive at ${to} as commands at ${typedAt} have left them, also after a restart of the source`, (t) => {
    const mesh = new Mesh(undefined, 1, 16)
    const vms = CASES.map((each) => ({ ...each, id: mesh.running(each.name, 'aa-1') }))
    const moves = vms.map(({ before, id, name, ...each }) => {
      const earlier = boots(mesh, id) - 1
      for (const verb of before) mesh.value('aa-1', `vm.${verb}`, paramsOf(verb, name))
      return { ...each, id, name, boots: earlier + each.boots, job: waitingMove(mesh, name, to) }
    })
    for (const { during, job, name, state } of moves) {
      const answers = during.map((verb) => mesh.value(typedAt, `vm.${verb}`, paramsOf(verb, `aa/${name}`)))
      t.like(answers.at(-1), { state, job, host: 'aa-1' })
      t.like(mesh.answer(typedAt, 'vm.delete', { name: `aa/${name}` }), { failure: { code: 'BUSY' } })
    }
    mesh.host('aa-1').kill()
    mesh.host('aa-1').start()
    mesh.run(15_000)
    for (const { job, name, state } of moves) t.like(shown(mesh, typedAt, name), { state, job })
    const states = (): unknown[] => moves.map(({ job }) => mesh.job('aa-1', job)?.state)
    mesh.until('all have ended', () => !states().includes('running'), 180_000)
    mesh.run(10_000)
    for (const { id, job, name, state, ...expected } of moves) {
      t.like(mesh.job('aa-1', job), { state: 'done' })
      const wanted = state === 'stopped' ? 'stopped' : 'running'
      t.like(shown(mesh, to, name), { state, wanted, host: to })
      t.is(boots(mesh, id), expected.boots, name)
    }
  })

test('a move whose hours begin during a command waits for its end, and refuses commands from then on', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const job = waitingMove(mesh, 'web', 'bb-1')
  const opensMs = Date.parse(mesh.job('aa-1', job)?.windowOpensAt ?? '')
  mesh.run(opensMs - mesh.context('aa-1').ports.clock.wallMs() - 2_000)
  mesh.host('aa-1').hypervisor.hangGuest(id)
  mesh.ask('aa-1', 'vm.stop', { name: 'web', kill: false })
  mesh.run(10_000)
  t.is(mesh.job('aa-1', job)?.phase, 'waiting')
  t.like(mesh.value('aa-1', 'vm.stop', { name: 'web', kill: true }), { state: 'stopped' })
  mesh.until('it goes on', () => mesh.job('aa-1', job)?.phase !== 'waiting')
  t.like(mesh.answer('aa-1', 'vm.start', { name: 'web' }), { failure: { code: 'BUSY' } })
  mesh.until('it has moved', () => mesh.job('aa-1', job)?.state === 'done')
  t.like(shown(mesh, 'bb-1', 'web'), { state: 'stopped', wanted: 'stopped', host: 'bb-1' })
})
