/** `site recover` after the loss of a site that held the mesh's majority, typed at the real command line. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { createKey } from '../../../../node/cli/credentials/signing-key.ts'
import type { StatusView } from '../../../../node/rpc/views.ts'
import { keyInLine } from '../../../../protocols/signatures.ts'
import { type Ran, Terminals } from '../../../../simulator/terminals.ts'
import { long } from '../../../tier.ts'
import { PairMesh } from './support.ts'

const shell = { cwd: mkdtempSync(join(tmpdir(), 'godwit-majority-')), env: {} }
const KEY = keyInLine(createKey(shell, 'key').key) ?? ''
test.after.always(() => rmSync(shell.cwd, { recursive: true }))

const RECOVER = 'site recover aa --to bb --force'
const SCRIPTED = `${RECOVER} --recover-mesh`

class Sites extends PairMesh {
  readonly #terminals = new Terminals(this.world, shell)

  constructor(...peers: number[]) {
    super(peers)
    this.run(20_000)
  }

  /** Types a command in a script, or at a terminal if there is an `answer` to its question. */
  command(at: string, line: string, answer?: string): Promise<Ran> {
    const typed = this.#terminals.type(this.host(at), line.split(' '), answer, answer !== undefined)
    return this.#terminals.drive(typed, this.world.nowMs + 600_000, () => {})
  }

  add(name: string, at: string, holder?: string): string {
    const id = this.launch(name, holder ? { protect: { replicas: [holder], rpo: '15s' } } : {}, at)
    this.run(15_000)
    return id
  }

  lose(site = 'aa'): void {
    for (const host of this.cluster.hostsOf(site)) host.cutPower()
  }

  generations(): number[] {
    return this.cluster.hosts.flatMap(({ node }) => node?.context.agreement.mesh.generation ?? [])
  }

  /** Leaves cc outside the mesh's voters, so that aa has the majority in a mesh of three sites. */
  limitThird(): void {
    this.value('aa-1', 'site.limit', { name: 'cc', dryRun: false })
    this.run(40_000)
  }
}

test('one command right after the loss asks once, and the advice of status leads back without a word of damage', async (t) => {
  const mesh = new Sites(1, 1)
  const id = mesh.add('web', 'aa-1', 'bb')
  const { node } = mesh.host('bb-1')
  mesh.lose()
  t.is((await mesh.command('bb-1', RECOVER, 'n')).code, 1)
  t.regex(
    mesh.problems('bb-1').find(({ kind }) => kind === 'undecided-mesh')?.text ?? '',
    new RegExp(RECOVER),
  )
  for (const line of [
    RECOVER,
    `${RECOVER} --yes`,
    `${RECOVER} --dry-run`,
    'site recover aa --to bb --recover-mesh',
  ])
    t.is((await mesh.command('bb-1', line)).code, 4, line)
  t.regex((await mesh.command('bb-1', `${RECOVER} --yes`, '')).err, new RegExp(`try: godwit ${SCRIPTED}`))
  t.is((await mesh.command('bb-1', `${SCRIPTED} --dry-run`)).code, 0)
  t.deepEqual(mesh.generations(), [0])

  const { code, err } = await mesh.command('bb-1', RECOVER, 'y')
  t.is(code, 0, err)
  t.regex(err, /web comes back on bb-1, as it was at .*; it loses/)
  t.deepEqual(err.match(/^.*\[y\/N\]/gm), [
    'Take 1 VM from aa to bb, and continue the mesh without aa? [y/N]',
  ])
  t.is(mesh.host('bb-1').node, node)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])

  mesh.host('aa-1').start()
  mesh.run(60_000)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
  t.is(new Set(mesh.generations()).size, 1)
  const damage = (): string[] =>
    ['aa-1', 'bb-1'].flatMap((at) =>
      mesh.value<StatusView>(at, 'status', {}).groups.map(({ damaged }) => damaged),
    )
  t.deepEqual(damage().filter(Boolean), [])
  for (const at of ['aa-1', 'bb-1'])
    t.deepEqual(
      mesh.problems(at).map(({ next }) => next.join(' ')),
      ['godwit site return aa'],
    )
  t.is((await mesh.command('bb-1', 'site return aa')).code, 0)
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  for (const at of ['aa-1', 'bb-1']) mesh.reboot(at)
  mesh.run(40_000)
  for (const at of ['aa-1', 'bb-1']) t.regex((await mesh.command(at, 'status')).out, /All is well/)
  t.deepEqual(damage().filter(Boolean), [])
})

for (const hasVm of [false, true])
  test(`a site ${hasVm ? 'whose VM has no replica' : 'without VMs'} gives up its majority too`, async (t) => {
    const mesh = new Sites(1, 1)
    if (hasVm) mesh.add('web', 'aa-1')
    t.is((await mesh.command('bb-1', `${SCRIPTED} --yes`)).code, 4)
    mesh.lose()
    const { code, err, out } = await mesh.command('bb-1', `${SCRIPTED} --yes`)
    t.is(code, 0, err)
    t.is(/web +left/.test(out), hasVm)
    t.is((await mesh.command('bb-1', 'peer remove aa/aa-1 --force --yes')).code, 0)
  })

long('a VM whose replica is on a silent host does not count as one without a replica', async (t) => {
  const mesh = new Sites(1, 1, 1)
  const id = mesh.add('web', 'aa-1', 'cc')
  mesh.limitThird()
  mesh.lose('cc')
  mesh.lose()
  mesh.run(60_000)
  const { code, err } = await mesh.command('bb-1', `${SCRIPTED} --yes`)
  t.is(code, 5, err)
  t.regex(err, /the mesh was recovered[^]*replicas may be on cc-1/)
  t.deepEqual(mesh.whereRuns(id), [])
})

long('both sides of a cut take the VMs of the other, and each VM runs once afterwards', async (t) => {
  const mesh = new Sites(2, 2)
  mesh.value('bb-1', 'image.import', { name: 'base', path: 'base.raw', format: 'raw' })
  mesh.run(5_000)
  const ids = [mesh.add('web', 'aa-1', 'bb'), mesh.add('db', 'bb-1', 'aa')]
  mesh.cluster.network.cutSite('aa')
  for (const [at, lost, to] of [
    ['aa-2', 'bb', 'aa'],
    ['bb-2', 'aa', 'bb'],
  ] as const) {
    const { code, err } = await mesh.command(
      at,
      `site recover ${lost} --to ${to} --force --recover-mesh --yes`,
    )
    t.is(code, 0, err)
  }
  t.is(new Set(mesh.generations()).size, 2)
  mesh.cluster.network.heal()
  mesh.run(90_000)
  t.is(new Set(mesh.generations()).size, 1)
  t.deepEqual(
    ids.map((id) => mesh.whereRuns(id).map((host) => host.slice(0, 2))),
    [['bb'], ['aa']],
  )
})

long('a site that is cut off from a majority of other sites recovers no mesh', async (t) => {
  const mesh = new Sites(1, 1, 1)
  const id = mesh.add('web', 'aa-1', 'bb')
  mesh.cluster.network.cutSite('bb')
  t.not((await mesh.command('bb-1', `${SCRIPTED} --yes`)).code, 0)
  t.like(mesh.typed('bb-1', 'site.recover.mesh', { name: 'aa', to: 'bb' }), { value: { on: '' } })
  t.deepEqual(mesh.generations(), [0, 0, 0])
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
})

long('the newest surviving log is recovered, wherever the command is typed', async (t) => {
  const mesh = new Sites(2, 2)
  const { voters } = mesh.context('aa-1').agreement.mesh.status().configuration
  const votes = (name: string): boolean => voters.join().includes(mesh.host(name).terms.id)
  t.true(votes('aa-1') && votes('aa-2'))
  const [newest, behind] = votes('bb-1') ? ['bb-1', 'bb-2'] : ['bb-2', 'bb-1']
  // The peer without a vote misses the last change, and takes no entry from its neighbour.
  Object.assign(mesh.context(behind).agreement.mesh, { learn: () => undefined })
  t.is((await mesh.command('aa-1', 'project create late')).code, 0)
  mesh.run(5_000)
  mesh.lose()
  t.notRegex((await mesh.command(behind, 'project list')).out, /late/)
  const typed = mesh.command(behind, `${SCRIPTED} --yes`)
  const letFollow = (): void => {
    if (mesh.context(newest).agreement.mesh.generation === 0) mesh.world.after(100, letFollow)
    else Reflect.deleteProperty(mesh.context(behind).agreement.mesh, 'learn')
  }
  letFollow()
  const { code, err } = await typed
  t.is(code, 0, err)
  t.regex(err, new RegExp(`from what ${newest} knows`))
  t.regex((await mesh.command(behind, 'project list')).out, /late/)
})

long('a limited site is refused, and follows the recovery of a trusted site', async (t) => {
  const mesh = new Sites(1, 1, 1)
  mesh.limitThird()
  const voter = mesh.cluster.leader('mesh')?.terms.site ?? ''
  const other = voter === 'aa' ? 'bb' : 'aa'
  t.is((await mesh.command('aa-1', `site grant cc --role operator --site ${voter}`)).code, 0)
  mesh.run(3_000)
  mesh.lose(voter)
  mesh.run(60_000)
  const line = (to: string): string => `site recover ${voter} --to ${to} --force --recover-mesh --yes`
  for (const [at, to] of [
    ['cc', 'cc'],
    ['cc', other],
    [other, 'cc'],
  ] as const)
    t.is((await mesh.command(`${at}-1`, line(to))).code, 3, `at ${at} to ${to}`)
  t.deepEqual(mesh.generations(), [0, 0])
  t.is((await mesh.command(`${other}-1`, line(other))).code, 0)
  mesh.run(30_000)
  t.true(mesh.generations().every((generation) => generation > 0))
  t.truthy(mesh.context('cc-1').agreement.mesh.state.sites[mesh.context('cc-1').config.identity.site]?.limits)
})

long('a site with signers is given up only by a signer, and follows once that is confirmed', async (t) => {
  const mesh = new Sites(1, 1)
  const id = mesh.add('web', 'aa-1', 'bb')
  for (const host of mesh.cluster.hosts) host.signers.push(KEY)
  mesh.run(5_000)
  mesh.lose()
  t.regex((await mesh.command('bb-1', `${SCRIPTED} --yes`)).err, /sign/)
  t.deepEqual(mesh.generations(), [0])
  const { code, err } = await mesh.command('bb-1', `${SCRIPTED} --yes --sign-with key`)
  t.is(code, 0, err)
  t.regex(err, /raft confirm/)
  mesh.host('aa-1').start()
  mesh.run(40_000)
  const { next = [], on } = mesh.problems('bb-1').find(({ kind }) => kind === 'unconfirmed-host') ?? {}
  t.is(on, 'aa-1')
  t.is((await mesh.command('aa-1', next.slice(1).join(' '))).code, 0)
  mesh.run(60_000)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
  t.false(mesh.problems('bb-1').some(({ kind }) => kind === 'unconfirmed-host'))
})
