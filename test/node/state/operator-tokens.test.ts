/** A token gives no more than its maker has chosen, and no more than its maker still has. */
import test from 'ava'
import { emptyMesh, type MeshState, siteNamed } from '../../../node/state/mesh.ts'
import { applyMesh, type MeshCommand } from '../../../node/state/mesh-machine.ts'
import type { Rights } from '../../../node/state/access/rights.ts'
import { SAFE_DEFAULTS } from '../../../protocols/features.ts'

const ulid = (n: number): string => `01J${String(n).padStart(23, '0')}`
const issuer = 'quay11111111111111'
const anna = 'anna11111111111111'
const secretHash = 'f'.repeat(64)
const BEFORE = SAFE_DEFAULTS - 1

const terms = (id: number) => ({ id: ulid(id), secretHash, expiresMs: 9_000, nowMs: 0, issuer })
const token = (id: number, more: object = {}): MeshCommand => ({
  kind: 'token-create',
  ...terms(id),
  siteName: '',
  ...more,
})
const used = (id: number) => ({ tokenId: ulid(id), secretHash, nowMs: 500 })
const login = (id: number, operator: string): MeshCommand => ({
  kind: 'operator-admit',
  ...used(id),
  operator,
  name: operator.slice(0, 4),
})
const join = (id: number, siteName: string): MeshCommand => ({
  kind: 'admit',
  ...used(id),
  peer: 'mast11111111111111',
  peerName: 'mast',
  siteName,
  newSite: 'hill1111',
  addresses: [],
})

function meshAfter(commands: readonly MeshCommand[], level = SAFE_DEFAULTS): MeshState {
  const state = emptyMesh()
  const found = { mesh: ulid(0), peer: issuer, peerName: 'quay', site: 'harbour1', siteName: 'harbour' }
  for (const command of [{ kind: 'found', ...found, addresses: [] } satisfies MeshCommand, ...commands]) {
    const outcome = applyMesh(state, command, level)
    if (!outcome.ok) throw new Error(`${command.kind}: ${outcome.failure.code}`)
  }
  return state
}

const isLimited = (state: MeshState, name: string): boolean => siteNamed(state, name)?.limits !== undefined

test('only a token that says so founds a trusted site, and old logs replay as they did', (t) => {
  t.true(isLimited(meshAfter([token(1), join(1, 'hill')]), 'hill'))
  t.false(isLimited(meshAfter([token(1, { limited: false }), join(1, 'hill')]), 'hill'))
  t.false(isLimited(meshAfter([token(1), join(1, 'hill')], BEFORE), 'hill'))
})

test('an unused token of the level before founds a limited site, and joins an existing site', (t) => {
  for (const [siteName, site] of [
    ['hill', 'hill'],
    ['', 'hill'],
    ['harbour', 'harbour'],
    ['', 'harbour'],
  ] as const) {
    const state = meshAfter([token(1, { siteName })], BEFORE)
    t.true(applyMesh(state, join(1, site)).ok)
    t.is(isLimited(state, site), site === 'hill')
  }
})

const AT_HARBOUR: Rights = { role: 'admin', site: 'harbour' }
/** Anna is an admin of the mesh. She makes a token for a host, two for operators, and one for the status page. */
const MADE: MeshCommand[] = [
  token(1, { operator: true }),
  login(1, anna),
  token(2, { sponsor: anna }),
  token(3, { sponsor: anna, operator: true }),
  token(4, { sponsor: anna, operator: true, rights: AT_HARBOUR }),
  token(5, { operator: true, rights: { role: 'viewer' } }),
  { kind: 'viewer-token-create', ...terms(6), name: 'page', expiresMs: 0, sponsor: anna },
]
const REMOVE: MeshCommand = { kind: 'operator-remove', operator: anna }

const openIn = ({ tokens, viewerTokens = {} }: MeshState): number[] =>
  [2, 3, 4, 5, 6].filter(
    (id) => tokens[ulid(id)]?.state === 'open' || (id === 6 && !viewerTokens[ulid(id)]?.isRevoked),
  )

const CHANGES: [what: string, command: MeshCommand, open: number[]][] = [
  ['is removed', REMOVE, [5]],
  ['becomes an operator', { kind: 'operator-set', operator: anna, rights: { role: 'operator' } }, [5]],
  ['becomes an admin of one site', { kind: 'operator-set', operator: anna, rights: AT_HARBOUR }, [4, 5]],
  ['logs in again as a viewer', login(5, anna), []],
  ['keeps her rights', { kind: 'operator-set', operator: anna }, [2, 3, 4, 5, 6]],
]
for (const [what, command, open] of CHANGES)
  test(`the tokens of an admin who ${what} stay within her rights`, (t) => {
    t.deepEqual(openIn(meshAfter([...MADE, command])), open)
  })

test('the tokens of an admin end when her rights do, and so do the rights that they give', (t) => {
  const state = meshAfter([...MADE, { kind: 'operator-set', operator: anna, endsMs: 700 }])
  t.like(state.tokens[ulid(3)], { expiresMs: 700, endsMs: 700 })
  t.is(state.viewerTokens?.[ulid(6)]?.expiresMs, 700)
  t.is(state.tokens[ulid(5)]?.expiresMs, 9_000)
})

test('a removal of the level before replays as it did, and its tokens admit nobody afterwards', (t) => {
  const state = meshAfter([...MADE, REMOVE], BEFORE)
  t.deepEqual(openIn(state), [2, 3, 4, 5, 6])
  for (const command of [join(2, 'harbour'), login(3, 'emma11111111111111')])
    t.like(applyMesh(state, command), { failure: { code: 'TOKEN_REFUSED', why: 'revoked' } })
})

test('a peer that has not heard of a removal makes no token for that operator', (t) => {
  const state = meshAfter([...MADE, REMOVE])
  const late: MeshCommand[] = [
    token(7, { sponsor: anna, operator: true }),
    { kind: 'viewer-token-create', ...terms(8), name: 'late', sponsor: anna },
  ]
  for (const command of late) t.like(applyMesh(state, command), { failure: { code: 'OPERATOR_UNKNOWN' } })
})
