/** Which failures a site survives, from made-up views. */
import test from 'ava'
import { survivalOf } from '../../../../node/features/monitoring/problems/survival.ts'
import type { PeerView, VmView } from '../../../../node/rpc/views.ts'
import { known } from './examples.ts'

const base = known()
const { site } = base.status
const VOTES = { roles: [`voter site/${site}`] }
const GONE = { outOfSightSince: '2026-11-21T11:00:00.000Z' }

const peer = (name: string, more: Partial<PeerView> = {}): PeerView =>
  ({ ...base.peers[0], id: name, name, site, self: false, roles: [], ...more }) as PeerView
const vm = (name: string, hostId: string, state?: 'armed' | 'in-sync'): VmView =>
  ({
    ...base.vms[0],
    name,
    site,
    hostId,
    wanted: 'running',
    copy: state && { state, at: 'b', why: '', isAutomatic: true },
  }) as VmView
const lines = (peers: PeerView[], vms: VmView[]): string[] | undefined =>
  survivalOf({ ...base, peers, vms })?.lines.map((line) => line.replace(site, 'S'))

test('a single host without a copy has nothing to choose', (t) =>
  t.is(lines([peer('a', VOTES)], [vm('web', 'a')]), undefined))

test('two hosts lack a witness', (t) => {
  const [headline, a, b, advice] = lines([peer('a', VOTES), peer('b')], [vm('web', 'a', 'in-sync')]) ?? []
  t.deepEqual(
    [headline, a, b],
    [
      'Site S can lose its majority with one failure.',
      'Without a: no majority; web stays down.',
      'Without b: no VM stops.',
    ],
  )
  t.regex(advice ?? '', /^Add a witness/)
})

test('with a witness in another site an armed VM fails over, and another one stays down', (t) => {
  const peers = [peer('a', VOTES), peer('b', VOTES), peer('w', { ...VOTES, site: 'hill' })]
  t.deepEqual(lines(peers, [vm('web', 'a', 'armed'), vm('mail', 'a')]), [
    'Site S keeps its majority after any one failure.',
    'Without a: web fails over; mail stays down.',
    'Without b or witness hill/w: no VM stops.',
    'Cut off from other sites: the majority stays, and no VM is armed.',
    'To have a VM fail over: godwit vm protect mail --rpo 0 --failover automatic',
  ])
})

test('an armed VM waits for either host while the witness is away', (t) => {
  const peers = [peer('a', VOTES), peer('b', VOTES), peer('w', { ...VOTES, ...GONE, driver: 'none' })]
  t.deepEqual(lines(peers, [vm('web', 'a', 'armed')])?.slice(1), [
    'Without a or b: no majority; web waits.',
    'Bring back w.',
  ])
})

test('a site whose witness has no vote at the moment is not told to add one', (t) => {
  const peers = [peer('a', VOTES), peer('b'), peer('w', { site: 'hill' })]
  const said = survivalOf({ ...base, peers, vms: [], witness: 'w' })?.lines
  t.regex(said?.at(-1) ?? '', /fewer than three voters so far/)
})

test('no rule is proposed for a VM whose host has not reported it', (t) => {
  const vms = [{ ...vm('web', 'a'), state: 'unknown' as const }]
  t.notRegex(lines([peer('a', VOTES), peer('b')], vms)?.join() ?? '', /vm protect/)
})
