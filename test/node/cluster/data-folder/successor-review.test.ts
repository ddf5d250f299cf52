/** What `godwit recover` makes of the log of a shop that lies. */
import test from 'ava'
import type { Version } from '../../../../node/cluster/data-folder/successor/caller-logs.ts'
import { factsOf, haveAllCalled } from '../../../../node/cluster/data-folder/successor/review.ts'
import { emptyMesh, type MeshState } from '../../../../node/state/mesh.ts'

const state: MeshState = {
  ...emptyMesh(),
  sites: { shop1111: { id: 'shop1111', name: 'shop', founder: 'thief' } },
  peers: { thief: { id: 'thief', name: 'box', site: 'shop1111', addresses: [] } },
}

test('a first caller whose log lacks the other sites does not end the wait for them', (t) => {
  const versions = [{ state, holders: ['thief'] } as Version]
  t.false(haveAllCalled(versions, 'office', 1_000))
  t.true(haveAllCalled(versions, 'office', 40_000))
  t.false(haveAllCalled([], 'office', 40_000))
})

test('the owner is shown grants for later sites, and replicas that follow a VM', (t) => {
  const added = (change: Partial<MeshState>): string =>
    [...new Set(factsOf({ ...state, ...change })).difference(new Set(factsOf(state)))].join('\n')
  t.is(
    added({ newLimitedSites: { grants: [{ role: 'operator', site: 'office' }], networks: [] } }),
    'sites that join with a limited token are limited, operator of office',
  )
  const anchor = { site: 'shop1111', rule: { replicas: ['shop/box'] }, isDefault: true, wasLost: false }
  t.is(
    added({ formerHomes: { vm: { absences: [], anchor } } }),
    'VMs that have left site shop had replicas at shop/box',
  )
})
