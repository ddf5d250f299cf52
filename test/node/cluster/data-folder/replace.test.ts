/** What `peer replace` changes in a data folder, and when the grants in it are confirmed. */
import test from 'ava'
import { UnconfirmedGrants } from '../../../../node/cluster/data-folder/unconfirmed-grants.ts'
import { replacement } from '../../../../node/cluster/data-folder/replace.ts'
import { foundAlone, MESH_GROUP, siteGroupOf } from '../../../../node/state/genesis.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { key, pastPrefix } from '../../../../storage/keyspace.ts'
import { recoverOwner } from '../../../../storage/raft-log.ts'
import { quarantineReason } from '../../../../storage/raft-salvage.ts'
import {
  bindingIn,
  unconfirmedIn,
  grant,
  type Identity,
  knownPeer,
  replacedIn,
} from '../../../../storage/records.ts'
import type { Op, Store } from '../../../../storage/store.ts'
import { World } from '../../../../simulator/world.ts'

const peer = 'Simpeeraaaaaaaaa'
const vm = '0a1b2c3d-01JD0000000000000000000VM1'
const identity: Identity = {
  format: 1,
  mesh: '01JD00000000000000000MESH1',
  peer,
  peerName: 'crane',
  site: '0a1b2c3d',
  siteName: 'harbour',
  founds: true,
}
const facts = { machine: 'm', product: '', fileSystem: '', folder: 'inode 1' }
const dice = new World(1).random('dice')
const webGrant: Op = {
  kind: 'put',
  key: key('grant', vm),
  value: grant.encode({
    vm,
    name: 'web',
    epoch: [0, 1, 0, 1],
    terms: 'held',
    spec: '{}',
    disks: [],
    wanted: 'running',
    deleting: false,
    boot: '',
  }),
}
const knows = (id: string): Op => ({
  kind: 'put',
  key: key('peer', id),
  value: knownPeer.encode({ id, addresses: [] }),
})

/** A store whose writes take effect at once. */
function storeOf(ops: readonly Op[]): Store {
  const pairs = new Map<string, Uint8Array>()
  const store: Store = {
    recovered: (prefix) => {
      const end = pastPrefix(prefix)
      return [...pairs].filter(([at]) => at >= prefix && at < end).toSorted(([a], [b]) => (a < b ? -1 : 1))
    },
    write: (batch, _durable, done) => {
      for (const op of batch) {
        if (op.kind === 'put') pairs.set(op.key, op.value)
        else if (op.kind === 'del') pairs.delete(op.key)
        else for (const at of pairs.keys()) if (at >= op.gte && at < op.lt) pairs.delete(at)
      }
      done(ok(undefined))
    },
  }
  store.write(ops, true, () => {})
  return store
}

const GROUPS = [MESH_GROUP, siteGroupOf(identity)]
const founded = (...more: Op[]): Store => storeOf([...foundAlone(GROUPS, peer, dice), webGrant, ...more])

function replace(store: Store, incarnation = 1): ReturnType<typeof replacement>['replacement'] {
  const mark = { id: '01JD0000000000000000B1ND1A', incarnation, counter: 9 }
  const outside = { kind: 'mark', mark } as const
  const made = replacement(store, identity, { outside, facts, wallMs: 1_800_000_000_000 }, dice)
  store.write(made.ops, true, () => {})
  return made.replacement
}

test('no group starts again by itself, even if the peer had its only vote', (t) => {
  const store = founded(knows(peer))
  const { groups, incarnation, vms, why } = replace(store)
  t.deepEqual(
    groups.map(({ fate }) => fate),
    ['stopped', 'stopped'],
  )
  t.is(incarnation, 2)
  t.deepEqual(vms, ['web'])
  t.regex(why, /has no binding/)
  for (const group of GROUPS) {
    t.is(recoverOwner(store, group), undefined)
    t.is(quarantineReason(store, group)?.why, 'this peer was replaced')
  }
  t.like(bindingIn(store), { incarnation: 2, counter: 1, folder: 'inode 1' })
})

test('each replacement has a higher incarnation, also when the folder is older than the last one', (t) => {
  const store = founded(knows(peer))
  t.is(replace(store, 7).incarnation, 8)
  t.is(replace(store).incarnation, 9)
  t.is(replacedIn(store)?.incarnation, 9)
})

/** The unconfirmed grants of a folder, and what the groups answer. */
function openGrants(store: Store) {
  const groups = {
    applied: { mesh: 0, site: 0 },
    generation: 0,
    confirms: false,
    moving: [] as string[],
    complete: false,
    reads: 0,
  }
  const grants = new UnconfirmedGrants(store, {
    applied: (group) => ({ generation: groups.generation, index: groups.applied[group] }),
    read: (_group, done) => {
      groups.reads++
      done(ok({ generation: groups.generation, index: 5 }))
    },
    unconfirmed: () => (groups.confirms ? undefined : 'no'),
    unproven: () => undefined,
    isComplete: () => groups.complete,
    moving: () => groups.moving,
    changed: () => {},
  })
  return { grants, groups }
}

test('a replaced peer acts on no VM until it has caught up with both groups, also after a restart', (t) => {
  const store = founded(knows(peer))
  replace(store)
  const { grants, groups } = openGrants(store)
  t.regex(grants.whyCatchingUp() ?? '', /has not caught up with the site's group/)
  grants.update()
  groups.applied = { mesh: 4, site: 5 }
  grants.update()
  t.regex(grants.whyCatchingUp() ?? '', /the mesh's group/)
  groups.applied.mesh = 5
  grants.update()
  t.is(grants.whyCatchingUp(), undefined)
  t.is(groups.reads, 2)
  // After a restart the log is applied again, from its last snapshot.
  const next = openGrants(store)
  next.groups.applied = { mesh: 5, site: 4 }
  next.grants.update()
  t.regex(next.grants.whyCatchingUp() ?? '', /the site's group/)
  t.is(next.groups.reads, 0)
})

test('the grants in the folder are unconfirmed until the site confirms them, and so are VMs that were moving', (t) => {
  const store = founded(knows(peer))
  replace(store)
  const { grants, groups } = openGrants(store)
  const moving = `${vm.slice(0, -1)}2`
  groups.applied = { mesh: 9, site: 9 }
  groups.moving = [moving]
  grants.update()
  t.regex(grants.whyUnconfirmed(vm) ?? '', /is not confirmed yet/)
  t.is(grants.whyCatchingUp(), undefined)
  t.truthy(grants.whyUnconfirmed(moving))
  grants.update()
  t.truthy(grants.whyUnconfirmed(vm))
  t.deepEqual(unconfirmedIn(store), [vm, moving])
  groups.confirms = true
  groups.moving = []
  grants.update()
  t.is(grants.whyUnconfirmed(vm), undefined)
  t.deepEqual(unconfirmedIn(store), [])
  t.is(openGrants(store).grants.whyUnconfirmed(moving), undefined)
})

test('a replaced peer knows all that it took only after a log has shown it', (t) => {
  const store = founded(knows(peer))
  t.true(openGrants(store).grants.knowsAll('site'))
  replace(store)
  const { grants, groups } = openGrants(store)
  groups.applied = { mesh: 9, site: 9 }
  for (let looks = 0; looks < 3; looks++) grants.update()
  t.false(grants.knowsAll('site'))
  groups.complete = true
  grants.update()
  t.true(grants.knowsAll('site'))
  t.true(openGrants(store).grants.knowsAll('site'))
})

test('without a replacement every grant is confirmed', (t) => {
  const { grants, groups } = openGrants(founded())
  grants.update()
  t.deepEqual([grants.whyCatchingUp(), grants.whyUnconfirmed(vm), groups.reads], [undefined, undefined, 0])
})
