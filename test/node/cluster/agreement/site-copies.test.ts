import test from 'ava'
import { Patience } from '../../../../node/base/patience.ts'
import { Agreement } from '../../../../node/cluster/agreement/agreement.ts'
import { SiteCopies } from '../../../../node/cluster/agreement/site-copies.ts'
import { foundingOps } from '../../../../node/state/genesis.ts'
import { FEATURE_LEVEL } from '../../../../protocols/features.ts'
import { memberOf } from '../../../../protocols/raft/member.ts'
import { DEFAULT_TIMING } from '../../../../protocols/raft/timing.ts'
import { SimNetwork } from '../../../../simulator/network/network.ts'
import { SimStore } from '../../../../simulator/store.ts'
import { World } from '../../../../simulator/world.ts'

const GROUP = 'site/lost'
const PEERS = ['anna11111111111111', 'bert11111111111111'] as const
const MEMBERS = PEERS.map((peer) => memberOf(peer, 'first'))

/** A peer that keeps a copy of a lost site's group, and votes in it. */
function holderOf(network: SimNetwork, index: 0 | 1): SiteCopies {
  const { world } = network
  const peer = PEERS[index]
  const member = MEMBERS[index] ?? ''
  const { life, transport } = network.join(peer, `site${index}`)
  const ops = foundingOps(GROUP, member, MEMBERS)
  const records = new Map(ops.flatMap((op) => (op.kind === 'put' ? [[op.key, op.value] as const] : [])))
  const ports = {
    clock: life.clock,
    dice: world.random(peer),
    store: new SimStore(world, peer, records),
    transport,
    events: { record: () => {} },
  }
  const identity = {
    format: 1,
    mesh: '01JTESTTESTTESTTESTTESTTES',
    peer,
    peerName: `host-${index}`,
    site: `site${index}111`,
    siteName: `site${index}`,
    founds: false,
  }
  const agreement = new Agreement(identity, ports, {
    patience: new Patience(ports),
    changed: () => {},
    agreed: () => {},
    isReachable: () => true,
    maySend: () => true,
    followedMs: () => Infinity,
    knownOutside: () => Infinity,
    moved: () => {},
    quarantined: () => {},
    mayVote: () => true,
    refuses: () => undefined,
    refusesOwn: () => undefined,
  })
  const copies = new SiteCopies(identity, ports, {
    agreement,
    own: { uplink: '', noVote: false, power: () => 'mains' },
    outranks: (_group, heard, own) => heard > own,
    isOfGroup: () => true,
    isOfFormerSite: () => false,
    hasLimitedSites: () => false,
    following: {
      add: () => {},
      drop: () => {},
      followed: () => ({ source: '', ageMs: Infinity, isDismissed: false }),
    },
    voters: { add: () => {}, drop: () => {} },
  })
  transport.allow(new Map(PEERS.map((each) => [each, []])))
  agreement.start()
  copies.start()
  return copies
}

test('a copy that leads adapts its timing to its links, and raises its feature level', (t) => {
  const world = new World(1)
  const network = new SimNetwork(world, { wanMs: { min: 50, max: 50 } })
  const groups = ([0, 1] as const).map((index) => holderOf(network, index).get(GROUP))
  // Timing is shortened after two minutes of round trips.
  world.run(180_000)
  const leader = groups.find((group) => group?.role === 'leader')
  t.is(leader?.level, FEATURE_LEVEL)
  t.true((leader?.timing?.electionTicks ?? Infinity) < DEFAULT_TIMING.electionTicks)
})
