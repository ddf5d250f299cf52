/** The command lines of an operator without a majority, typed at a simulated peer. */
import { setImmediate as turn } from 'node:timers/promises'
import { silentLog } from '../../../../node/base/log.ts'
import { VERSION } from '../../../../node/base/version.ts'
import type { Io } from '../../../../node/cli/invocation.ts'
import { runCli } from '../../../../node/cli/program.ts'
import { answer } from '../../../../node/endpoints/control/answer.ts'
import type { ControlClient } from '../../../../node/endpoints/control/client.ts'
import type { Peer } from '../../../../node/endpoints/control/peer.ts'
import { CONTROL_MAJOR } from '../../../../node/endpoints/control/protocol.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { long } from '../../../tier.ts'
import { fakeIo } from '../../cli/support.ts'
import { PairMesh } from './support.ts'

/** Runs the world until the command has ended. With `reply` it is typed at a terminal. */
async function type(mesh: PairMesh, at: string, line: string, reply?: string) {
  const { node } = mesh.host(at)
  const peer = { ask: (...call) => node?.ask(call[0], call[1], call[2]) } as Peer
  const client: ControlClient = {
    hello: { version: VERSION, protocol: CONTROL_MAJOR, peer: at },
    isClosed: () => false,
    close: () => {},
    async ask(method, params) {
      const outcome = await answer(peer, silentLog, method, JSON.parse(JSON.stringify(params)))
      return outcome.ok ? ok({ value: outcome.value, asOf: new Date(0).toISOString() }) : outcome
    },
  }
  const terminal: Partial<Io> = reply === undefined ? {} : { stdinTty: true, stderrTty: true }
  const sleep = (ms: number): Promise<void> => new Promise((resolve) => void mesh.world.after(ms, resolve))
  const io = fakeIo({ ...terminal, stdin: reply ?? '', sleep, connect: () => ok(client) })
  const run = { isOver: false }
  const ended = runCli(line.split(' '), io).finally(() => (run.isOver = true))
  for (await turn(); !run.isOver; await turn()) mesh.run(1)
  return { code: await ended, out: io.stdout, err: io.stderr }
}

long('the survivor takes over all VMs of the only voter, each after its dependencies', async (t) => {
  const mesh = new PairMesh([2])
  const ids = ['app', 'db'].map((name) => mesh.paired(name, 'aa-1', 'aa-2', 'manual'))
  mesh.value('aa-1', 'vm.set', { name: 'app', changes: { dependsOn: ['db'] }, dryRun: false })
  mesh.run(2_000)
  mesh.host('aa-1').cutPower()
  mesh.run(10_000)
  t.regex((await type(mesh, 'aa-2', 'vm start app')).err, /godwit vm failover --host aa-1 --dry-run/)
  const declined = await type(mesh, 'aa-2', 'vm failover --host aa-1 --force', 'n')
  t.is(declined.code, 1)
  t.regex(
    declined.err,
    /new generation[^]*db comes back from its synchronous copy[^]*Bring db and app back on aa-2\?/,
  )
  t.is(mesh.context('aa-2').agreement.site.generation, 0)
  const partly = await type(mesh, 'aa-2', 'vm failover app nosuch db --dry-run')
  t.is(partly.code, 7)
  t.regex(partly.out, /db .* takeover[^]*app .* takeover/)
  const ran = await type(mesh, 'aa-2', 'vm failover --host aa-1 --force --yes')
  t.is(ran.code, 0)
  t.regex(ran.out, /db[^]*app/)
  t.deepEqual(
    ids.flatMap((id) => mesh.whereRuns(id)),
    ['aa-2', 'aa-2'],
  )
})

long('a forced start asks at a terminal, and a plain one names it', async (t) => {
  const mesh = new PairMesh([3], 3)
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  for (const name of ['aa-2', 'aa-3']) mesh.host(name).cutPower()
  mesh.run(9_000)
  const plain = await type(mesh, 'aa-1', 'vm start web')
  t.is(plain.code, 4)
  t.regex(plain.err, /godwit vm start web --force/)
  t.like(await type(mesh, 'aa-1', 'vm start web --force', 'n'), { code: 1 })
  t.deepEqual(mesh.whereRuns(id), [])
  t.like(await type(mesh, 'aa-1', 'vm start web --force', 'y'), { code: 0 })
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  t.regex((await type(mesh, 'aa-1', 'vm start web --force')).err, /^warning: .* would run twice/)
})
