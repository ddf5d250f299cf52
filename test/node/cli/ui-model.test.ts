/** The pure parts of the web console. */
import test from 'ava'
import { FORMS } from '../../../node/console/forms.ts'
import { FIELDS, ordersFor, type Source } from '../../../node/console/model/creation.ts'
import { imagesFor } from '../../../node/console/model/image-suggestions.ts'
import { liveOf } from '../../../node/console/model/live.ts'
import { layersOf, lossesOf, type Protection } from '../../../node/console/model/losses.ts'
import { countRunning, verdictOf } from '../../../node/console/model/overview.ts'
import { wordsOf } from '../../../node/console/model/orders.ts'
import { recoverySiteFor } from '../../../node/console/model/recovery-site.ts'
import { remedyOf } from '../../../node/console/model/remedies.ts'
import { sizeText } from '../../../node/console/model/sizes.ts'
import { axisFor, momentsOf } from '../../../node/console/model/timeline.ts'
import { mayRequest } from '../../../node/console/setup.ts'
import { pageReader } from '../../../node/endpoints/status/page-data.ts'
import type { PageData } from '../../../node/endpoints/status/page/data.ts'
import { put } from '../../../node/endpoints/status/page/markup.ts'
import { facts } from '../../../node/endpoints/status/page/verdict.ts'
import type { VmView } from '../../../node/rpc/views.ts'
import { ok } from '../../../protocols/outcome.ts'
import { madeMesh, repliesOf } from '../endpoints/status/made-mesh.ts'
import { siteView, statusView, vmView } from './support.ts'

test('the console proposes no limited site for a recovery', (t) => {
  const limited = { operator: [], viewer: [], networks: [] } as never
  const shop = { name: 'shop', self: false, limited }
  const office = { name: 'office', self: true }
  const depot = { name: 'depot', self: false }
  t.is(recoverySiteFor('office', [office, shop, depot]), 'depot')
  t.is(recoverySiteFor('office', [office, shop]), undefined)
  t.is(recoverySiteFor('shop', [depot, office, shop]), 'office')
  t.is(recoverySiteFor('office', [{ ...shop, self: true }, { ...office, self: false }, depot]), 'depot')
})

test('only a safe remedy for this peer becomes a button, and it runs the advised line', (t) => {
  const lineOf = (line: string, on = ''): string | undefined => {
    const order = remedyOf(
      FORMS,
      { next: ['godwit', ...line.split(' ')], on },
      { site: 'harbour', peer: 'quay' },
    )
    return order && wordsOf(FORMS, order).join(' ')
  }
  for (const line of ['vm start a/web a/db', 'peer drain a/b --undo', 'df --peer a/b', 'image prune'])
    t.is(lineOf(line, 'quay'), line)
  const others = [
    'vm start web --force',
    'vm delete web',
    'vm protect web --off',
    'vm move web --to SITE',
    'peer wake a b',
    'raft recover',
  ]
  for (const line of others) t.is(lineOf(line), undefined, line)
  t.is(lineOf('image prune', 'hill/quay'), undefined)
})

test('the form for a new VM has only fields of its commands', (t) => {
  for (const source of Object.keys(FIELDS) as Source[])
    for (const { command, values } of ordersFor({
      source,
      values: {},
      hasPoints: true,
      hasStandby: true,
      replica: 'a',
      repository: 'b',
    }))
      t.deepEqual(
        Object.keys(values).filter((key) => !FORMS[command].fields.some(({ name }) => name === key)),
        [],
      )
})

test('a new VM is protected under its full name, and never by a replica at its own site', (t) => {
  const draft = { source: 'image', values: { name: 'web', site: 'hill' } } as const
  t.deepEqual(ordersFor({ ...draft, replica: 'harbour' })[1]?.values, { vm: 'hill/web', replica: 'harbour' })
  t.is(ordersFor({ ...draft, replica: 'hill' }).length, 1)
})

test('a field suggests only the kind of image that its command accepts', (t) => {
  const images = [{ name: 'debian' }, { name: 'nginx', container: { arch: 'x86-64' as const } }]
  t.deepEqual(imagesFor('run', 'image', images), ['nginx'])
  t.deepEqual(imagesFor('vm set', 'image', images), ['nginx'])
  t.deepEqual(imagesFor('vm create', 'image', images), ['debian'])
  t.deepEqual(imagesFor('vm set', 'cdrom', images), ['debian'])
  t.deepEqual(imagesFor('vm set', 'add-disk', images), ['debian'])
})

test('a cut-off site and all its VMs have one time for their last report', (t) => {
  const at = (seconds: number): string => new Date(seconds * 1_000).toISOString()
  const cut = { ...siteView, name: 'hill', reported: true, outOfSightSince: at(590), ageMs: 104_000 }
  const vms = [
    { ...vmView, site: 'hill', ageMs: 104_000, stale: false },
    { ...vmView, site: 'hill', ageMs: 121_000, stale: true },
    { ...vmView, site: 'moor', ageMs: 300_000, stale: false },
  ]
  const sites = [
    cut,
    { ...cut, name: 'moor', outOfSightSince: null },
    { ...cut, name: 'fen', reported: false },
  ]
  const live = liveOf({ status: statusView, sites, vms, peers: [], jobs: [], links: [], fleets: [] }, 600_000)
  t.deepEqual(
    [live.sites, live.vms].map((items) => items.map(({ seenAt }) => seenAt)),
    [
      [at(480), null, null],
      [at(480), at(480), null],
    ],
  )
})

test("the console words the peer's answer about a loss, and what was not read is unknown", (t) => {
  const at = new Date(-10 * 60_000).toISOString()
  const given: Protection = {
    vm: { ...vmView, loss: { host: { kind: 'since', at, from: 'replica' }, site: { kind: 'whole' } } },
    moments: [],
    knowsPoints: true,
    knowsBackups: true,
    nowMs: 0,
  }
  const losses = (change: Partial<Protection>): string =>
    Object.values(lossesOf({ ...given, ...change })).join('; ')
  t.regex(losses({}), /^the last 10.min of writes; the whole VM$/)
  const backup = { id: '1', at, snapshot: '', place: '/mnt' }
  t.regex(
    losses({ moments: momentsOf([], [backup]) }),
    /the whole VM, unless its backup of 10.min ago survives$/,
  )
  given.vm.loss = undefined
  t.is(losses({}), 'an unknown amount; an unknown amount')
  t.like(
    layersOf({ ...given, moments: [], knowsPoints: false }),
    ['None', 'Unknown', 'None', 'Unknown'].map((value) => ({ value })),
  )
})

test('a listed replica or backup gets no tick against what the peer has found', (t) => {
  const point = { id: '1', at: new Date(-60_000).toISOString(), snapshot: '' }
  const moments = momentsOf([{ ...point, holders: ['hill/mast'] }], [{ ...point, place: '/mnt' }])
  const known = { moments, knowsPoints: false, knowsBackups: true, nowMs: 0 }
  const given = (kind: 'since' | 'unknown' | 'whole', more: Partial<VmView> = {}): Protection => {
    const loss = { kind, at: point.at }
    return { ...known, vm: { ...vmView, loss: { host: loss, site: loss }, ...more } }
  }
  const tones = (['since', 'unknown', 'whole'] as const).map((kind) => layersOf(given(kind))[1]?.tone)
  t.deepEqual(tones, ['good', 'soft', 'soft'])
  const drilled = given('since', { replicaFault: { to: 'hill', why: 'it did not boot' } })
  t.like(layersOf(drilled)[1], { tone: 'warn', detail: 'it did not boot' })
  const damaged = given('whole', { backupFault: { kind: 'verify', why: '9 of 9 cannot be restored' } })
  t.like(layersOf(damaged).slice(2), [{ tone: 'warn' }, { detail: 'an unknown number of snapshots' }])
  t.is(lossesOf(damaged).host, 'the whole VM')
})

test('all is well only if the peer says so of the whole mesh, and still answers', (t) => {
  const verdict = (change: object, isSilent = false): string => {
    const status = { ...statusView, problems: [], cutOffFrom: [], ...change }
    return verdictOf(
      liveOf({ status, sites: [], vms: [], peers: [], jobs: [], links: [], fleets: [] }, 0),
      isSilent,
    )
  }
  t.is(verdict({}), 'All is well')
  t.is(verdict({}, true), 'Overview')
  t.is(verdict({ problems: undefined }), 'Overview')
  t.is(verdict({ cutOffFrom: ['hill'] }), 'Overview')
})

test('the console and the status page count the same VMs as running', async (t) => {
  const changes: Partial<VmView>[] = [
    { wanted: 'stopped', state: 'stopped' },
    { wanted: 'stopped' },
    { state: 'failed' },
    { stale: true },
  ]
  const mesh = madeMesh(0, { sites: 2, vms: 6, change: (vm, at) => ({ ...vm, ...changes[at] }) })
  const replies = repliesOf(mesh)
  const page = await pageReader((method) =>
    Promise.resolve(ok(replies[method as keyof typeof replies] ?? [])),
  )()
  t.regex(put(facts(page as PageData)), />2 of 4<\/b> VMs/)
  t.deepEqual(countRunning(liveOf({ ...mesh, jobs: [], fleets: [] }, 0).vms), { running: 2, wanted: 4 })
})

test('CPUs and memory are called in force only once the host has said that they do not wait', (t) => {
  const text = (waiting: string[] | undefined, change: Partial<VmView> = {}): string => {
    const shown = { spec: { cpus: 4, memoryMiB: 512 } as never, vm: { ...vmView, ...change } }
    return (['cpus', 'memoryMiB'] as const)
      .map((key) => sizeText(key, shown, waiting).replaceAll('\u00a0', ' '))
      .join(' | ')
  }
  const reported = { runsWith: { cpus: 2, memoryMiB: 256 } }
  t.is(text(['cpus', 'memoryMiB'], reported), '2; 4 at the next start | 256 MiB; 512 MiB at the next start')
  // The report about the VM comes some seconds after a change, whether the change waits or was given at once.
  t.is(text(['cpus']), '4 at the next start | 512 MiB')
  t.is(text([], reported), '4 | 512 MiB')
  t.is(text(undefined), 'set to 4 | set to 512 MiB')
  t.is(text(undefined, reported), 'set to 4; last seen with 2 | set to 512 MiB; last seen with 256 MiB')
  t.is(text(undefined, { state: 'stopped' }), '4 | 512 MiB')
})

test('every point lies on the timeline, also one from 1970 or from the future', (t) => {
  for (const oldestMs of [-5, 0, 1e3, 6e4, 1e7, 1e10, 2e12]) {
    const axis = axisFor(oldestMs)
    const places = [oldestMs, oldestMs / 2, -1].map((ms) => axis.percentOf(ms))
    t.deepEqual(
      [0, ...places, 100],
      [0, ...places, 100].toSorted((a, b) => a - b),
    )
    t.true(places.every(Number.isFinite))
  }
})

test('an action is hidden from a role or a scope that could never use it', (t) => {
  const methods = [
    'vm.show',
    'vm.start',
    'network.create',
    'peer.drain',
    'backup.create',
    'token.create',
  ] as const
  const allowed = (rights: Parameters<typeof mayRequest>[0]): string =>
    methods.filter((method) => mayRequest(rights, method)).join(' ')
  t.is(allowed({ role: 'viewer' }), 'vm.show')
  t.is(allowed({ role: 'admin', project: 'retail' }), 'vm.show vm.start network.create')
  t.is(allowed({ role: 'operator', site: 'hill' }), 'vm.show vm.start peer.drain')
  t.is(allowed({ role: 'operator' }), methods.slice(0, -1).join(' '))
})
