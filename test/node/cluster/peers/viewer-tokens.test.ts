import test from 'ava'
import { type Access, accessWith } from '../../../../node/features/mesh/viewer-tokens.ts'
import type { TokenRule } from '../../../../node/base/config/node-config.ts'
import { emptyMesh, meshState } from '../../../../node/state/mesh.ts'
import { type MeshCommand, meshCommand, applyMesh } from '../../../../node/state/mesh-machine.ts'
import { secrets } from '../../../../node/cluster/data-folder/dice.ts'
import { VIEWER_TOKENS } from '../../../../protocols/features.ts'
import { VIEWER_TOKENS_MAX } from '../../../../protocols/limits.ts'
import { Mesh } from '../../mesh.ts'

const ulid = (n: number): string => `01J${String(n).padStart(23, '0')}`
const issuer = 'anna11111111111111'
const found: MeshCommand = {
  kind: 'found',
  mesh: ulid(1),
  peer: issuer,
  peerName: 'anna',
  site: 'harbour1',
  siteName: 'harbour',
  addresses: [],
}
const secret = (n: number): Uint8Array => new Uint8Array(32).fill(n)
const text = (n: number): string => `gwview1.${Buffer.from(secret(n)).toString('base64url')}`
const create = (n: number, more: object = {}): MeshCommand => ({
  kind: 'viewer-token-create',
  id: ulid(n),
  name: `v${n}`,
  secretHash: secrets.hash(secret(n % 256)),
  expiresMs: 0,
  issuer,
  nowMs: 1_000,
  ...more,
})

test('which requests the status endpoint answers', (t) => {
  const bare = emptyMesh()
  const open = emptyMesh()
  applyMesh(open, found)
  const closed = emptyMesh()
  const commands = [found, create(2), create(3, { expiresMs: 2_000 }), create(4)]
  for (const command of commands) t.true(applyMesh(closed, command).ok)
  applyMesh(closed, { kind: 'viewer-token-revoke', id: ulid(4) })
  const rows: [what: string, rule: TokenRule, state: typeof open, token: string | undefined, Access][] = [
    ['a mesh without tokens', 'required', open, undefined, 'missing'],
    ['a log that was not read yet', 'required', bare, undefined, 'unknown'],
    ['a configuration that needs none', 'off', closed, undefined, 'allowed'],
    ['no token', 'required', closed, undefined, 'missing'],
    ['a valid one', 'required', closed, text(2), 'allowed'],
    ['an expired one', 'required', closed, text(3), 'invalid'],
    ['a revoked one', 'required', closed, text(4), 'invalid'],
    ['an unknown one', 'required', closed, text(5), 'invalid'],
    ['the secret alone', 'required', closed, text(2).slice(8), 'invalid'],
    ['an empty one', 'required', closed, '', 'invalid'],
  ]
  for (const [what, rule, state, token, access] of rows)
    t.is(accessWith(token, rule, state, secrets, 2_000), access, what)
})

test('endpoints stay closed when the last token is revoked, also after a snapshot', (t) => {
  const state = emptyMesh()
  for (const command of [found, create(2), { kind: 'viewer-token-revoke', id: ulid(2) } as const])
    t.true(applyMesh(state, command).ok)
  t.is(accessWith(undefined, 'required', meshState.decode(meshState.encode(state)), secrets, 0), 'missing')
})

test('a name belongs to one valid token, and ended ones make room', (t) => {
  const state = emptyMesh()
  applyMesh(state, found)
  for (let n = 2; n < 2 + VIEWER_TOKENS_MAX; n++) t.true(applyMesh(state, create(n)).ok)
  const before = meshState.encode(state)
  t.like(applyMesh(state, create(100)), { failure: { code: 'RATE_LIMITED' } })
  t.like(applyMesh(state, create(100, { name: 'v2' })), { failure: { code: 'NAME_TAKEN', name: 'v2' } })
  t.deepEqual(meshState.encode(state), before)
  applyMesh(state, { kind: 'viewer-token-revoke', id: ulid(5) })
  t.true(applyMesh(state, create(100)).ok)
  t.is(Object.keys(state.viewerTokens ?? {}).length, VIEWER_TOKENS_MAX)
  t.is(state.viewerTokens?.[ulid(5)], undefined)
  t.like(applyMesh(state, { kind: 'viewer-token-revoke', id: ulid(5) }), { failure: { code: 'NOT_FOUND' } })
})

test('a member of an older version reads no such command, and a newer one does as it does', (t) => {
  const bytes = meshCommand.encode(create(2))
  t.throws(() => meshCommand.decode(bytes, VIEWER_TOKENS - 1))
  t.deepEqual(meshCommand.decode(bytes, VIEWER_TOKENS), create(2))
})

test('a token made at one peer is listed at all, and revoked at another by its name', (t) => {
  const mesh = new Mesh()
  const made = mesh.value<{ token: string; name: string }>('aa-1', 'token.create-viewer', { name: 'grafana' })
  t.regex(made.token, /^gwview1\.[\w-]{43}$/)
  mesh.run(2_000)
  const at = (host: string): Access => {
    const { agreement, ports } = mesh.context(host)
    return accessWith(made.token, 'required', agreement.mesh.state, ports.secrets, ports.clock.wallMs())
  }
  for (const host of ['aa-1', 'aa-2', 'bb-1', 'bb-2']) t.is(at(host), 'allowed', host)
  t.like(mesh.value('bb-2', 'token.list', {}), [
    { role: 'viewer', name: 'grafana', state: 'open', expiresAt: '' },
  ])
  t.like(mesh.value('bb-2', 'token.revoke', { name: 'grafana' }), { state: 'revoked' })
  mesh.run(2_000)
  for (const host of ['aa-1', 'aa-2', 'bb-1', 'bb-2']) t.is(at(host), 'invalid', host)
  t.false(JSON.stringify(mesh.context('aa-1').agreement.mesh.state).includes(made.token.slice(8)))
})
