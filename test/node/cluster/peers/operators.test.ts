import test from 'ava'
import type { Welcome } from '../../../../node/features/mesh/operators.ts'
import { type Operators, operatorsOf } from '../../../../node/api/operators.ts'
import { emptyMesh, meshState } from '../../../../node/state/mesh.ts'
import { type MeshCommand, meshCommand, applyMesh } from '../../../../node/state/mesh-machine.ts'
import type { Code } from '../../../../protocols/errors.ts'
import { OPERATORS } from '../../../../protocols/features.ts'
import { decodeToken } from '../../../../protocols/join/token.ts'
import type { Outcome } from '../../../../protocols/outcome.ts'
import { Mesh } from '../../mesh.ts'

const ulid = (n: number): string => `01J${String(n).padStart(23, '0')}`
const issuer = 'anna11111111111111'
const laptop = 'dora11111111111111'
const tablet = 'emma11111111111111'
const secretHash = 'f'.repeat(64)

const found: MeshCommand = {
  kind: 'found',
  mesh: ulid(1),
  peer: issuer,
  peerName: 'anna',
  site: 'harbour1',
  siteName: 'harbour',
  addresses: [],
}
const token = (id: number, operator = true): MeshCommand => ({
  kind: 'token-create',
  id: ulid(id),
  secretHash,
  siteName: '',
  expiresMs: 1_000,
  nowMs: 0,
  issuer,
  ...(operator && { operator }),
})
const admit = (id: number, more: object = {}): MeshCommand => ({
  kind: 'operator-admit',
  tokenId: ulid(id),
  secretHash,
  nowMs: 500,
  operator: laptop,
  name: 'laptop',
  ...more,
})
const join = (id: number): MeshCommand => ({
  kind: 'admit',
  tokenId: ulid(id),
  secretHash,
  nowMs: 500,
  peer: laptop,
  peerName: 'bob',
  siteName: 'hill',
  newSite: 'hill1111',
  addresses: [],
})

const rows: [what: string, before: MeshCommand[], last: MeshCommand, code: Code | undefined][] = [
  ['a token admits an operator', [token(2)], admit(2), undefined],
  ['and the same one again', [token(2), admit(2)], admit(2), undefined],
  ['and no other one', [token(2), admit(2)], admit(2, { operator: tablet, name: 'tablet' }), 'TOKEN_REFUSED'],
  ['and no peer', [token(2)], join(2), 'TOKEN_REFUSED'],
  ['a join token admits no operator', [token(2, false)], admit(2), 'TOKEN_REFUSED'],
  ['a wrong secret', [token(2)], admit(2, { secretHash: '0'.repeat(64) }), 'TOKEN_REFUSED'],
  ['an expired one', [token(2)], admit(2, { nowMs: 1_001 }), 'TOKEN_REFUSED'],
  ['a revoked one', [token(2), { kind: 'token-revoke', id: ulid(2) }], admit(2), 'TOKEN_REFUSED'],
  ['a name that is taken', [token(2), token(3), admit(2)], admit(3, { operator: tablet }), 'NAME_TAKEN'],
  ['a new name for the same key', [token(2), token(3), admit(2)], admit(3, { name: 'desk' }), undefined],
  [
    'a removed one does not return by its old token',
    [token(2), admit(2), { kind: 'operator-remove', operator: laptop }],
    admit(2),
    'TOKEN_REFUSED',
  ],
]

for (const [what, before, last, code] of rows)
  test(what, (t) => {
    const state = emptyMesh()
    for (const each of [found, ...before]) t.true(applyMesh(state, each).ok)
    const bytes = meshState.encode(state)
    const outcome = applyMesh(state, last)
    t.is(outcome.ok ? undefined : outcome.failure.code, code)
    if (code !== undefined) t.deepEqual(meshState.encode(state), bytes)
    t.is(Object.keys(state.peers).length, 1)
  })

test('an older member reads no such command, and takes the token for none', (t) => {
  t.throws(() => meshCommand.decode(meshCommand.encode(admit(2)), OPERATORS - 1))
  t.false(Object.hasOwn(meshCommand.decode(meshCommand.encode(token(2)), OPERATORS - 1), 'operator'))
})

test('an operator who was admitted at one peer is known at all, votes nowhere and gets no VMs', (t) => {
  const mesh = new Mesh()
  const at = (host: string): Operators => operatorsOf(mesh.context(host))
  t.false(at('bb-2').isWanted())
  const made = mesh.value<{ token: string }>('aa-1', 'token.create-operator', {
    expiryMs: 60_000,
    rights: { role: 'admin' },
  })
  const { id, secret } = (
    decodeToken(made.token.replace('gwop1.', 'gw1.')) as { value: { id: string; secret: Uint8Array } }
  ).value
  const answers: Outcome<Welcome>[] = []
  t.true(at('aa-1').isWanted())
  const login = { tokenId: id, secret: Buffer.from(secret).toString('hex'), name: 'laptop' }
  at('aa-1').login(laptop, login, (outcome) => answers.push(outcome))
  mesh.until('it is admitted', () => answers.length > 0)
  t.like(answers[0], { ok: true })
  mesh.run(2_000)
  for (const host of ['aa-1', 'aa-2', 'bb-1', 'bb-2']) t.is(at(host).nameOf(laptop), 'laptop')
  t.is(mesh.value<unknown[]>('bb-1', 'peer.list', {}).length, 4)
  t.like(mesh.value('bb-1', 'operator.list', {}), [{ name: 'laptop', admittedBy: 'aa-1' }])
  t.like(mesh.value('bb-1', 'operator.remove', { name: 'laptop' }), { id: laptop })
  mesh.run(2_000)
  for (const host of ['aa-1', 'aa-2', 'bb-1', 'bb-2']) t.is(at(host).nameOf(laptop), undefined)
})
