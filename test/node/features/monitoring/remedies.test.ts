/** Which command is advised for which cause. */
import test from 'ava'
import { type Known, problemsOf } from '../../../../node/features/monitoring/problems/problems.ts'
import { type Detail, placeOf } from '../../../../node/features/monitoring/problems/row.ts'
import type { ProblemView, VmView } from '../../../../node/rpc/views.ts'
import { ABILITIES, simulated } from '../../../pairs/simulated.ts'
import { long } from '../../../tier.ts'
import { known } from './examples.ts'
import { advise } from '../../../../node/features/monitoring/problems/advice.ts'
import { because, type Cause } from '../../../../protocols/causes.ts'

const well = known()
const till = well.vms.find(({ site }) => site === 'arlon') as VmView
const copy = { at: 'b', since: '2026-11-21T11:00:00.000Z' }

function advised(change: Partial<VmView>, detail?: Partial<Detail>, more?: Partial<Known>): string {
  const details = new Map<string, Detail>(
    detail && [[till.id, { spec: { nics: [] }, protect: {}, ...detail }]],
  )
  const [problem] = problemsOf({
    ...well,
    vms: [{ ...till, ...change }],
    details,
    ...more,
  })
  return problem?.next.slice(1).join(' ').replace(placeOf(till), 'VM') ?? ''
}

test('an uncertain move is cancelled by force only once its destination was removed', (t) => {
  const ofMove = (phase: string, toPeer: string): string =>
    advised({ state: 'paused', job: 'JOB' }, { move: { phase, toPeer, toSite: till.site } })
  t.is(ofMove('cancelling', ''), 'job cancel JOB')
  t.is(ofMove('uncertain', till.host), `peer show arlon/${till.host}`)
  t.is(ofMove('uncertain', ''), 'job cancel JOB --force')
})

test('a cause that passes costs no protection', (t) => {
  for (const state of ['in-sync', 'out-of-sync'] as const)
    for (const code of ['temporary', 'silent-voter'] as const)
      t.is(advised({ copy: { ...copy, state, ...because(code, 'b is unknown') } }, {}), 'vm show VM', code)
})

test('a VM that can have no copy keeps its replicas, or gets one', (t) => {
  const alone = {
    copy: { ...copy, state: 'out-of-sync', ...because('no-standby', 'its site has no other host') },
  } as const
  t.is(advised(alone, {}), 'vm protect VM --rpo off --failover manual --replica head-office')
  t.is(
    advised(alone, { protect: { replicas: ['gone', 'aalst'], remoteRpo: '30s' } }),
    'vm protect VM --rpo off --failover manual --replica aalst',
  )
  t.is(advised(alone), 'vm show VM')
})

test('no advice names a limited site for the data of another site', (t) => {
  const limited = { grants: [{ role: 'operator', site: 'arlon' }], networks: [] } as const
  const limiting = (...trusted: string[]): Partial<Known> => ({
    sites: well.sites.map((site) =>
      trusted.includes(site.name) ? site : { ...site, limited },
    ) as Known['sites'],
  })
  const late = (cause: Cause) =>
    ({ unprotected: { kind: 'late', why: 'it has no holder', cause } }) as Partial<VmView>
  const rule = { protect: { replicas: ['gone', 'aalst'] } }
  const refused = { code: 'site-limited', site: 'arlon', at: 'aalst' } as const
  const alone = {
    copy: { ...copy, state: 'out-of-sync', ...because('no-standby', 'its site has no other host') },
  } as const
  for (const cause of [{ code: 'no-holder' } as const, refused]) {
    t.is(advised(late(cause), rule, limiting('antwerp')), 'vm protect VM --replica antwerp')
    t.is(advised(late(cause), rule, limiting()), 'vm protect VM --replica arlon')
  }
  t.is(
    advised(late({ code: 'held-replica', site: 'ghent' }), rule, limiting('antwerp')),
    'vm protect VM --replica antwerp',
  )
  t.is(advised(late({ code: 'held-replica', site: 'ghent' }), rule, limiting()), 'site return ghent')
  t.is(advised(late({ code: 'held-replica', site: 'aalst' }), rule, limiting('antwerp')), 'site return aalst')
  t.regex(advised(alone, rule, limiting('antwerp')), /manual --replica antwerp$/)
  const via = well.peers.find(({ site }) => site === 'aalst')?.name ?? ''
  const backupFault = { kind: 'backup', why: 'it is late', to: '/nas', via } as const
  t.is(advised({ backupFault }, {}, limiting('antwerp')), 'vm backup VM --to /nas --off')
  t.is(advised({ backupFault }, {}, limiting('aalst')), 'vm backup VM --to /nas')
  const abandoned = { abandonedSites: ['ghent'] }
  t.is(advised({}, {}, { ...abandoned, ...limiting('antwerp') }), 'site recover ghent --to antwerp --force')
  t.is(advised({}, {}, { ...abandoned, ...limiting() }), 'site recover ghent --to SITE --force')
})

test('only the port that is taken changes, and secrets are sealed for the site of the VM', (t) => {
  const spec = { nics: [{ kind: 'user', forwards: ['8022:22', '127.0.0.1:80:80'] }] } as Detail['spec']
  t.regex(
    advised({ state: 'failed', cause: { code: 'port-in-use', port: '80/tcp' } }, { spec }),
    /^vm set VM --forward 8022:22 --forward 127.0.0.1:2\d{4}:80$/,
  )
  t.is(
    advised({ state: 'failed', cause: { code: 'sealed' } }),
    'vm seal VM --secret NAME=file:PATH --for arlon',
  )
})

test('nothing is given up that may still come back', (t) => {
  const lost = { state: 'failed', lacksDisks: { hasPoint: false } } as const
  const backups = [{ to: '/mnt/usb', via: till.host, every: '1d' }]
  t.is(advised(lost, { protect: { backups } }), 'backup restore /mnt/usb VM')
  t.is(advised(lost, { protect: { backups }, hasBackups: [false] }), 'vm delete VM --force')
  const two = [...backups, { to: '/nas', via: till.host, every: '1d' }]
  t.is(advised(lost, { protect: { backups: two }, hasBackups: [undefined, true] }), 'backup restore /nas VM')
  t.is(advised(lost), 'vm show VM -o yaml')
  t.is(advised({ hostState: 'removed' }), 'vm failover VM --force')
  t.is(advised({ state: 'failed', cause: { code: 'copy-lost' } }), 'vm restore VM --at 1s')
  const abandonedSites = ['ghent']
  t.is(advised({}, {}, { abandonedSites }), 'site recover ghent --to head-office --force')
  t.is(
    advised({}, {}, { abandonedSites, unrecoverable: new Set(abandonedSites) }),
    'site remove ghent --force',
  )
})

test('a VM is given up once no peer has anything of it, and none sleeps', (t) => {
  const refused = (more: object) => ({
    refusals: new Map([[till.id, { code: 'NO_POINT', vm: 'till', which: 'yet', ...more } as const]]),
  })
  const stranded = { hostState: 'removed' } as const
  t.is(advised(stranded, {}, refused({})), 'vm delete VM --force')
  t.is(advised(stranded, {}, refused({ silent: ['b'] })), 'vm failover VM --force')
  const peers = well.peers.map((peer) => (peer.self ? peer : { ...peer, state: 'asleep' as const }))
  t.regex(advised(stranded, {}, { ...refused({}), peers }), /^peer wake /)
})

test('a VM that was passed on to a removed host goes back or is given up, but not while a host is silent', (t) => {
  const passedOn = { state: 'stopped', cause: { code: 'passed-on' } } as const
  t.is(advised(passedOn, {}), 'vm restore VM --at 1s')
  t.is(advised(passedOn, {}, { unrecoverable: new Set([till.id]) }), 'vm delete VM --force')
  const peers = well.peers.map((peer) =>
    peer.site === till.site ? peer : { ...peer, state: 'asleep' as const },
  )
  t.regex(advised(passedOn, {}, { unrecoverable: new Set([till.id]), peers }), /^peer wake /)
  const silent = { ...well.peers.find(({ name }) => name === till.host)!, id: 'b', state: 'suspect' as const }
  t.is(advised(passedOn, {}, { peers: [...well.peers, silent] }), 'vm start VM')
})

test('a missing folder of disks comes before the restore that it would refuse', (t) => {
  const vms = [
    { ...till, hostId: well.peers[0]!.id, state: 'failed' as const, lacksDisks: { hasPoint: true } },
  ]
  const peers = well.peers.map((peer) => ({ ...peer, unknownDisksFolder: '/srv/disks' }))
  const advice = (all: Known) => problemsOf(all).find(({ kind }) => kind === 'missing-disks')?.next[2]
  t.deepEqual([advice({ ...well, vms }), advice({ ...well, vms, peers })], ['restore', 'restart'])
})

test('a host that does not get to sleep is woken for a copy', (t) => {
  const peers = [...well.peers, { ...well.peers.find(({ name }) => name === till.host)!, id: 'b', name: 'b' }]
  const reason = because({ code: 'resting', host: 'b' }, 'no host can hold its copy: b is going to sleep')
  t.is(advised({ copy: { ...copy, state: 'out-of-sync', ...reason } }, {}, { peers }), 'peer wake arlon/b')
})

test('a holder without room is told to make some', (t) => {
  const full = because({ code: 'disk-full', host: till.host }, `${till.host} has no room: its disk is full`)
  t.is(advised({ unprotected: { kind: 'late', ...full } }, {}), 'image prune')
  t.is(advised({ copy: { ...copy, at: till.host, state: 'in-sync', ...full } }, {}), 'image prune')
})

for (const [lacking, verb] of [
  [['harbour-2'], 'move'],
  [['harbour-1', 'harbour-2', 'harbour-3'], 'set'],
] as const)
  long(`vm ${verb} leads out when a bridge is gone from ${lacking.join(', ')}`, (t) =>
    simulated(async (stage) => {
      const type = (words: readonly string[]) => stage.type({ peer: 'harbour-1' }, words)
      const cards = `--nic bridge=${ABILITIES.bridges[0]} --nic shop,rate=10Mbit --nic user --forward 8022:22`
      t.like(await type(`vm create till --image guest --host harbour-2 ${cards}`.split(' ')), { code: 0 })
      for (const name of lacking) stage.cluster.host(name).abilities = { ...ABILITIES, bridges: [] }
      // The other hosts learn of a missing bridge from the next sample of its host.
      await stage.until('the samples', async () => {
        const { out } = await type(['vm', 'explain', 'till'])
        return out.match(/has no bridge/g)?.length === lacking.length
      })
      await type(['vm', 'restart', 'till', '--kill'])
      await stage.linger()
      const { item } = JSON.parse((await type(['status', '--json'])).out) as {
        item: { problems: ProblemView[] }
      }
      const words = item.problems.find(({ kind }) => kind === 'failed-vm')?.next.slice(1) ?? []
      t.is(words[1], verb)
      if (verb === 'set')
        t.is(words.slice(3).join(' '), '--nic user --nic network=shop,rate=10Mbit --nic user,forward=8022:22')
      const { code, err } = await type(words)
      t.is(code, 0, err)
      await stage.until('its guest', () =>
        stage.cluster.hosts.some(({ hypervisor }) => hypervisor.runningGuests().length > 0),
      )
      t.regex((await type(['vm', 'show', 'till', '-o', 'yaml'])).out, /(?=.*rateMbit: 10)(?=.*8022:22)/s)
    }),
  )

test('a refused failover gives up the least, whatever the order of the hosts', (t) => {
  const causes: Cause[] = []
  for (const [cause, flags] of [
    [{ code: 'no-device' }, '--device '],
    [{ code: 'not-met' }, '--require none'],
    [{ code: 'not-together' }, '--together none'],
    [{ code: 'not-apart' }, '--apart none'],
    [{ code: 'other-label', label: 'rack' }, '--label rack-'],
  ] as const) {
    causes.push(cause)
    const refusals = new Map([[till.id, { code: 'NO_HOST' as const, vm: 'till', reasons: [], causes }]])
    t.is(advised({ hostState: 'removed' }, {}, { refusals }), `vm set VM ${flags}`)
  }
})

test('a drained witness of another site is not taken for its local namesake', (t) => {
  const witness = { ...well.peers[0]!, id: 'w', site: 'far', name: till.host, draining: true }
  const remedy = advise('copy', { code: 'drained', host: till.host }, till, {
    ...well,
    peers: [...well.peers, witness],
  })
  t.true(remedy?.next.includes(placeOf(witness)))
})

test('a removed peer advises no start, which it would refuse', (t) => {
  const status = { ...well.status, removed: 'this peer was removed from the mesh by crane' }
  for (const state of ['stopped', 'starting'] as const) {
    t.is(advised({ state }), 'vm start VM')
    const kinds = problemsOf({ ...well, status, vms: [{ ...till, state }] }).map(({ kind }) => kind)
    t.deepEqual(kinds, ['removed-peer'])
  }
})
