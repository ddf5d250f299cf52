/** When the mesh lets go of a site, and how a host that was given up brings it back. */
import test from 'ava'
import { emptyMesh, type MeshState, siteNamed } from '../../../node/state/mesh.ts'
import { type MeshCommand, applyMesh } from '../../../node/state/mesh-machine.ts'
import type { Outcome } from '../../../protocols/outcome.ts'

const ulid = (n: number): string => `01J${String(n).padStart(23, '0')}`
const anna = 'anna11111111111111'
const bob = 'bob11111111111111'
const cora = 'cora11111111111111'
const harbour = 'harbour1'
const hill = 'hill1111'
const secretHash = 'f'.repeat(64)

const founded: MeshCommand = {
  kind: 'found',
  mesh: ulid(1),
  peer: anna,
  peerName: 'anna',
  site: harbour,
  siteName: 'harbour',
  addresses: [],
}
const token = (id: number): MeshCommand => ({
  kind: 'token-create',
  id: ulid(id),
  secretHash,
  siteName: '',
  expiresMs: 1_000,
  nowMs: 0,
  issuer: anna,
})
const admit = (id: number, peer: string, newSite: string): MeshCommand => ({
  kind: 'admit',
  tokenId: ulid(id),
  secretHash,
  nowMs: 500,
  peer,
  peerName: peer.slice(0, 3),
  siteName: 'hill',
  newSite,
  addresses: [],
})
const removeBob = (orphans: number): MeshCommand => ({ kind: 'peer-remove', peer: bob, nowMs: 5, orphans })
const removeHill: MeshCommand = { kind: 'site-remove', site: hill }
const forced: MeshCommand = { ...removeHill, force: true }

/** A mesh with a peer at hill, after these commands. */
function after(...commands: MeshCommand[]): { state: MeshState; last: Outcome<unknown> } {
  const state = emptyMesh()
  let last: Outcome<unknown> = { ok: true, value: undefined }
  for (const command of [founded, token(2), token(3), token(4), admit(2, bob, hill), ...commands])
    last = applyMesh(state, command)
  return { state, last }
}

test('a site with a peer stays, forced or not', (t) => {
  for (const command of [removeHill, forced]) {
    const { last, state } = after(command)
    t.like(last, { ok: false, failure: { code: 'SITE_IN_USE', site: 'hill', members: ['bob'] } })
    t.not(siteNamed(state, 'hill'), undefined)
  }
})

test('an empty site goes, and its name is free for another', (t) => {
  const { last, state } = after(removeBob(0), removeHill)
  t.true(last.ok)
  t.is(siteNamed(state, 'hill'), undefined)
  t.like(applyMesh(state, removeHill), { ok: false, failure: { code: 'NOT_FOUND', what: 'site' } })
  t.like(applyMesh(state, admit(3, cora, 'hill2222')), {
    ok: true,
    value: { site: 'hill2222', founder: true },
  })
  t.like(applyMesh(state, admit(4, bob, 'hill3333')), {
    ok: true,
    value: { site: 'hill2222', founder: false },
  })
})

test('VMs on a removed host are given up by force only', (t) => {
  const { last, state } = after(removeBob(2), removeHill)
  t.like(last, { ok: false, failure: { code: 'SITE_IN_USE', members: [], holders: ['bob'] } })
  t.true(applyMesh(state, forced).ok)
})

test('a host that was given up with its VMs brings its site back under the same id', (t) => {
  const { last, state } = after(removeBob(2), forced, admit(3, bob, 'hill3333'))
  t.like(last, { ok: true, value: { site: hill, founder: true } })
  t.is(siteNamed(state, 'hill')?.id, hill)
})

test('it does not join another site that has taken the name', (t) => {
  const { last, state } = after(removeBob(2), forced, admit(3, cora, 'hill2222'), admit(4, bob, 'hill3333'))
  t.like(last, { ok: false, failure: { code: 'NAME_TAKEN', what: 'site', name: 'hill' } })
  t.is(state.peers[bob], undefined)
})
