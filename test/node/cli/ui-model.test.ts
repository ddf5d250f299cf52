/** The pure parts of the web console. */
import test from 'ava'
import { FORMS } from '../../../node/cli/ui/forms.ts'
import { FIELDS, ordersFor, type Source } from '../../../node/cli/ui/model/creation.ts'
import { imagesFor } from '../../../node/cli/ui/model/image-suggestions.ts'
import { liveOf } from '../../../node/cli/ui/model/live.ts'
import { layersOf, lossesOf, type Protection } from '../../../node/cli/ui/model/losses.ts'
import { wordsOf } from '../../../node/cli/ui/model/orders.ts'
import { recoverySiteFor } from '../../../node/cli/ui/model/recovery-site.ts'
import { remedyOf } from '../../../node/cli/ui/model/remedies.ts'
import { axisFor, momentsOf } from '../../../node/cli/ui/model/timeline.ts'
import { mayRequest } from '../../../node/cli/ui/setup.ts'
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
