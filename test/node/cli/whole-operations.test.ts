/** Operations that do in one request what a command does, and those commands with peers that lack them. */
import test, { type ExecutionContext } from 'ava'
import { askWith } from '../../../node/api/scopes/gate.ts'
import type { Node } from '../../../node/compose.ts'
import { type Answer, type Given, type Method, OPERATIONS } from '../../../node/rpc/operations.ts'
import type { PeerRequests } from '../../../node/api/peer-requests.ts'
import { must, type Outcome } from '../../../protocols/outcome.ts'
import { simulated } from '../../pairs/simulated.ts'

type Stage = Parameters<Parameters<typeof simulated>[0]>[0]

const AT = 'harbour-1'
const NEW = ['backup.recover', 'fleet.rollback', 'vm.protect']
const SIGNER = `AAAAC3NzaC1lZDI1NTE5AAAAI${'A'.repeat(43)}`
const name = 'hill/till'

function deskOf(t: ExecutionContext, stage: Stage) {
  const ask = async <M extends Method>(method: M, params: Given<M>, at = AT): Promise<Answer<M>> =>
    must(await stage.ask<Answer<M>>(at, method, params))
  const type = async (line: string, exit = 0, stdin = ''): Promise<string> => {
    const { code, err, out } = await stage.type({ peer: AT }, line.split(' '), stdin)
    t.is(code, exit, `${line}\n${err}`)
    return err + out
  }
  const apply = (bake: string, vm: object = {}, flag = '--wait'): Promise<string> => {
    const fleet = { fleet: 'kiosk', sites: ['harbour'], vm: { disks: [{ image: 'guest' }], ...vm } }
    return type(`apply -f - --yes ${flag}`.trim(), 0, JSON.stringify({ ...fleet, update: { bake } }))
  }
  return { apply, ask, type }
}

test('simultaneous changes of a rule all count, and the first starts from that of the site', (t) =>
  simulated(async (stage) => {
    const { ask, type } = deskOf(t, stage)
    await type('vm create till --image guest --no-start')
    await type('site protect --every 3h')
    await stage.linger()
    const rule = (to: string) => ({ to, via: `harbour/${AT}`, every: '1d' })
    await Promise.all([
      ask('vm.protect', { name: 'till', addBackup: rule('/first') }),
      ask('vm.protect', { name: 'till', addBackup: rule('/second') }, 'harbour-2'),
      ask('vm.protect', { name: 'harbour/till', changes: { keep: '9d' } }, 'hill-1'),
    ])
    const left = await ask('vm.protect', { name: 'till', removeBackup: '/first' })
    t.deepEqual(left, { vm: 'till', every: '3h', keep: '9d', backups: [rule('/second')] })
    t.regex(await type('vm protect till'), /till is backed up to \/second every 1d/)
    t.regex(await type('vm protect till --none --yes'), /till is no longer backed up to \/second/)
    t.deepEqual(await ask('vm.protect', { name: 'till', reset: 'off' }), { vm: 'till' })
    t.deepEqual(await ask('vm.protect', { name: 'till', reset: 'default' }), { vm: 'till', every: '3h' })
  }))

test('the job of backup.recover ends when the VM is back, and passes no signers', (t) =>
  simulated(async (stage) => {
    const { ask, type } = deskOf(t, stage)
    t.regex(await type('vm create till --site hill --image guest --yes'), /^hill\/till is starting/m)
    await type(`vm backup ${name} --to /nas --plain`)
    const restore = async (method: 'backup.recover' | 'backup.restore') => {
      await ask('vm.set', { name, changes: { cpus: 2 } }, 'hill-1')
      const { job } = await ask(method, { name, path: '/nas' })
      const show = () => ask('job.show', { name: job })
      await stage.until('its end', async () => (await show()).state !== 'running')
      const { spec, vm } = await ask('vm.show', { name })
      return { ...(await show()), cpus: spec.cpus, vm }
    }
    const held = await restore('backup.restore')
    t.like(held, { state: 'done', cpus: 2 })
    t.like(await restore('backup.recover'), { state: 'done', cpus: 1, vm: { state: 'running' } })
    for (const host of stage.cluster.hostsOf('hill')) host.signers.push(SIGNER)
    const result = { of: held.vm.id, point: held.result['point'] }
    t.like(await restore('backup.recover'), { code: 'SIGNATURE_NEEDED', cpus: 2, result })
  }))

test('the job of backup.recover follows the restore again after its peer was killed', (t) =>
  simulated(async (stage) => {
    const { ask, type } = deskOf(t, stage)
    await type('vm create till --site hill --image guest --yes')
    await type(`vm backup ${name} --to /nas --plain`)
    await ask('vm.set', { name, changes: { cpus: 2 } }, 'hill-1')
    const { job } = await ask('backup.recover', { name, path: '/nas' })
    const host = stage.cluster.host(AT)
    const view = () => host.node?.context.jobs.get(job)
    await stage.until('the restore', () => view()?.phase === 'restoring')
    host.kill()
    host.start()
    await stage.until('its end', () => view()?.endedAt != null)
    t.like(view(), { state: 'done', result: { vmSite: 'hill' } })
    t.is((await ask('vm.show', { name })).spec.cpus, 1)
  }))

test('a repository is disconnected only without a schedule, and is listed again when it is opened', (t) =>
  simulated(async (stage) => {
    const { ask, type } = deskOf(t, stage)
    await type('vm create till --image guest --site hill')
    await type(`vm backup ${name} --to /nas --plain --every 1d`)
    await stage.until('a backup', async () => (await ask('backup.list', { path: '/nas' })).backups.length > 0)
    t.regex(
      await type('backup disconnect /nas', 2),
      /still scheduled.*vm backup hill\/till --to \/nas --off/s,
    )
    await type(`vm backup ${name} --to /nas --off --yes`)
    await type('backup disconnect /nas')
    t.deepEqual(await ask('backup.places', {}), { places: [] })
    t.regex(await type('backup disconnect /nas', 8), /no repository named \/nas/)
    t.regex(await type('backup list /nas'), /till/)
    t.deepEqual(await ask('backup.places', {}), { places: ['/nas'] })
  }))

test('a backup rule that is refused leaves no repository, and needs a peer that exists', (t) =>
  simulated(async (stage) => {
    const { type } = deskOf(t, stage)
    await type('vm create till --image guest --no-start')
    t.regex(await type('vm backup till --to /nas --plain --every 1s', 2), /every/)
    t.like(await stage.ask(AT, 'backup.open', { path: '/nas', plain: true }), { ok: false })
    const addBackup = { to: '/nas', via: 'harbour/nobody', every: '1d' }
    t.like(await stage.ask(AT, 'vm.protect', { name: 'till', addBackup }), { failure: { code: 'NOT_FOUND' } })
  }))

test('fleet.rollback publishes once, and only what the operator could publish', (t) =>
  simulated(async (stage) => {
    const { apply, ask } = deskOf(t, stage)
    await apply('1s', { protect: { backups: [{ to: '/nas', via: `harbour/${AT}`, every: '1d' }] } })
    await apply('1s')
    const node = stage.cluster.host(AT).node as Node
    const answers: Outcome<unknown>[] = []
    const rights = { role: 'operator', project: 'default' } as const
    askWith(node.context, rights, {
      method: 'fleet.rollback',
      params: OPERATIONS['fleet.rollback'].params.parse({ name: 'kiosk' }),
      send: (params, done) => node.ask('fleet.rollback', params, done),
      done: (outcome) => answers.push(outcome),
    })
    await stage.until('its answer', () => answers.length > 0)
    t.regex(JSON.stringify(answers), /a rule for backups uses/)
    const { base } = await ask('fleet.rollback', { name: 'kiosk', dryRun: true })
    const order = { name: 'kiosk', ifBase: base }
    t.like(await ask('fleet.rollback', order), { revision: 3, restores: 1 })
    t.like(await stage.ask(AT, 'fleet.rollback', order), { failure: { code: 'FLEET_CHANGED' } })
  }))

test('the commands use the operations of the peer', (t) =>
  simulated(async (stage) => {
    const { apply, type } = deskOf(t, stage)
    const answered = new Set<string>()
    for (const { node } of stage.cluster.hosts) {
      const rpc = node?.context.rpc as PeerRequests
      const answer = rpc.answer.bind(rpc)
      rpc.answer = (method, params, done, hops) => {
        if (NEW.includes(method)) answered.add(method)
        answer(method, params, done, hops)
      }
    }
    await type('vm create till --site hill --image guest --yes')
    t.regex(await type(`vm protect ${name} --every 3h`), /3h/)
    await type(`vm backup ${name} --to /nas --plain`)
    t.like(JSON.parse(await type(`backup restore /nas ${name} --json -q --yes`)), {
      item: { kind: 'restore' },
    })
    t.regex(await type(`vm backup ${name} --to /nas --every 1d`), /till +\/nas/)
    await type(`vm backup ${name} --to /nas --off --yes`)
    t.regex(await type(`vm backup ${name} --to /nas --off --yes`, 2), /no regular backups.*show hill\/till/s)
    await apply('1s')
    await apply('2s')
    t.regex(await type('fleet rollback kiosk --wait'), /^published revision 1 as revision 3/)
    await apply('1h', { cpus: 2 }, '')
    t.regex(await type('fleet rollback kiosk'), /^revision 4 was withdrawn/)
    t.deepEqual([...answered].sort(), NEW)
  }))
