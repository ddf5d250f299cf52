/**
 * Commands that are refused for every reason that the state machines of the first release had, as it reads them: what a group below
 * level CODED_REFUSALS keeps of each has to stay as it is, to the byte.
 */
import { Buffer } from 'node:buffer'
import type { MESH as Mesh } from '../../../node/state/mesh-machine.ts'
import type { SITE as Site } from '../../../node/state/site-machine.ts'
import type { codec } from '../../../protocols/codec.ts'
import type * as envelope from '../../../protocols/raft/envelope.ts'

const ulid = (n: number): string => `01J0000000000000000000${String(n).padStart(4, '0')}`
const a = 'anna11111111111111'
const b = 'bert11111111111111'
const c = 'cara11111111111111'
const d = 'dana11111111111111'
const vm = (n: number): string => `harbour1-${ulid(n)}`
const first = [0, 1, 0, 1]
const second = [0, 1, 0, 2]
const spec = (more: object = {}): string =>
  JSON.stringify({ name: 'web', cpus: 1, memoryMiB: 256, disks: [{ image: 'base' }], labels: {}, ...more })
const image = 'a'.repeat(64)
const host = (id: string, more: object = {}): object => ({
  kind: 'host-commit',
  id,
  name: id.slice(0, 4),
  cpus: 1,
  memoryMiB: 1024,
  diskBytes: 2 ** 30,
  driver: 'tcg',
  labels: { rack: '1' },
  ...more,
})
const create = (n: number, more: object = {}): object => ({
  kind: 'vm-create',
  vm: vm(n),
  name: `vm-${n}`,
  spec: spec(),
  disks: [{ image, bytes: 2 ** 20 }],
  host: a,
  wanted: 'running',
  ...more,
})
const of = (kind: string, n: number, more: object = {}): object => ({ kind, vm: vm(n), ...more })
const move = (n: number, m: number, more: object = {}): object =>
  of('vm-move', n, { m: ulid(m), to: 'harbour1', host: b, epoch: first, wanted: 'running', ...more })

const SITE: readonly object[] = [
  create(1),
  host(a),
  host(b),
  host(c, { driver: 'none' }),
  host(d, { driver: 'probing' }),
  create(1),
  create(2, { name: 'vm-1' }),
  create(2, { spec: spec({ memoryMiB: 4096 }) }),
  create(2, { spec: spec({ cpus: 9 }) }),
  create(2, { spec: spec({ disks: [{ sizeMiB: 9_999 }] }) }),
  create(2, { spec: spec({ labels: { gpu: 'yes' } }) }),
  create(2, { spec: spec({ labels: { rack: '2' } }) }),
  create(2, { host: c }),
  create(2, { host: d }),
  { kind: 'image-name', name: 'base', image, bytes: 1, dataBytes: 1 },
  { kind: 'image-name', name: 'base', image: 'b'.repeat(64), bytes: 1, dataBytes: 1 },
  of('vm-want', 9, { wanted: 'stopped', kill: false }),
  of('vm-gone', 1, { epoch: first }),
  move(1, 20, { epoch: second }),
  move(1, 20, { wanted: 'stopped' }),
  move(1, 20, { host: a }),
  of('vm-take', 1, { m: ulid(20), host: b, disks: [] }),
  move(1, 20),
  move(1, 21),
  of('vm-want', 1, { wanted: 'stopped', kill: false }),
  of('vm-delete', 1),
  of('vm-move-cancel', 1, { m: ulid(20), epoch: first, why: 'changed my mind' }),
  of('vm-take', 1, { m: ulid(20), host: b, disks: [] }),
  move(1, 22),
  of('vm-raise', 1, { epoch: [0, 2, 0, 1] }),
  of('vm-take', 1, { m: ulid(22), host: b, disks: [] }),
  move(1, 23, { epoch: [0, 2, 0, 1] }),
  of('vm-take', 1, { m: ulid(23), host: b, disks: [] }),
  of('vm-left', 1, { m: ulid(23) }),
  of('vm-move-cancel', 1, { m: ulid(23), epoch: [0, 2, 0, 1], why: 'late' }),
  of('vm-delete', 1),
  of('vm-want', 1, { wanted: 'running', kill: false }),
  move(1, 24, { epoch: [0, 2, 0, 2], host: a, wanted: 'stopped' }),
  of('vm-gone', 1, { epoch: [0, 2, 0, 2] }),
  create(1),
]

const at = { addresses: ['/ip4/10.0.0.1/tcp/4710'] }
const hash = 'c'.repeat(64)
const token = (n: number, more: object = {}): object => ({
  kind: 'token-create',
  id: ulid(n),
  secretHash: hash,
  siteName: '',
  expiresMs: 2_000,
  nowMs: 1_000,
  issuer: a,
  ...more,
})
const admit = (n: number, peer: string, more: object = {}): object => ({
  kind: 'admit',
  tokenId: ulid(n),
  secretHash: hash,
  nowMs: 1_500,
  peer,
  peerName: peer.slice(0, 4),
  siteName: 'hill',
  newSite: 'hill1111',
  ...at,
  ...more,
})
const found = {
  kind: 'found',
  mesh: ulid(99),
  peer: a,
  peerName: 'anna',
  site: 'harbour1',
  siteName: 'harbour',
  ...at,
}
const intend = (m: number, more: object = {}): object =>
  of('move-intend', 1, {
    m: ulid(m),
    name: 'vm-1',
    from: 'harbour1',
    to: 'hill1111',
    source: a,
    host: b,
    epoch: first,
    wanted: 'running',
    spec: spec(),
    ...more,
  })

const MESH: readonly object[] = [
  { kind: 'peer-update', peer: a, ...at },
  found,
  found,
  { kind: 'peer-remove', peer: a, nowMs: 1_000, orphans: 0 },
  { kind: 'peer-remove', peer: b, nowMs: 1_000, orphans: 0 },
  { kind: 'peer-update', peer: b, ...at },
  { kind: 'token-revoke', id: ulid(7) },
  ...[1, 2, 3, 4, 5].map((n) => token(n)),
  token(6, { siteName: 'quay' }),
  { kind: 'token-revoke', id: ulid(5) },
  admit(7, b),
  admit(1, b, { nowMs: 9_000 }),
  admit(5, b),
  admit(6, b),
  admit(1, b),
  admit(1, c),
  admit(2, b),
  admit(2, c, { peerName: 'bert' }),
  admit(2, c, { siteName: 'dune', newSite: 'harbour1' }),
  intend(30, { from: 'hill1111' }),
  intend(30, { host: c }),
  intend(30),
  intend(31),
  of('vm-deleted', 1, { epoch: first }),
  of('move-take', 1, { m: ulid(30), host: a, disks: [] }),
  of('move-take', 1, { m: ulid(31), host: b, disks: [] }),
  of('move-cancel', 1, { m: ulid(30), epoch: first, why: 'changed my mind' }),
  of('move-take', 1, { m: ulid(30), host: b, disks: [] }),
  intend(30),
  intend(32),
  of('move-take', 1, { m: ulid(32), host: b, disks: [] }),
  of('move-cancel', 1, { m: ulid(32), epoch: first, why: 'late' }),
  intend(33, { from: 'hill1111', to: 'harbour1', host: a }),
  of('vm-deleted', 1, { epoch: first }),
  of('move-take', 9, { m: ulid(32), host: b, disks: [] }),
  { kind: 'site-generation', site: 'hill1111', siteName: 'hill', generation: 5, member: b, before: [0] },
  { kind: 'site-generation', site: 'hill1111', siteName: 'hill', generation: 3, member: c, before: [0] },
  { kind: 'peer-remove', peer: b, nowMs: 1_000, orphans: 0 },
  admit(3, c),
  { kind: 'peer-rename', peer: a },
]

/** What this needs of a version's modules: the released one is loaded from its own folder. */
export type Version = {
  readonly envelope: Pick<typeof envelope, 'applyEntry' | 'envelopeCodec' | 'envelopeCommand' | 'newEnvelope'>
  readonly codec: typeof codec
  readonly machines: { readonly MESH: typeof Mesh; readonly SITE: typeof Site }
}

/** What a group at that level answers, and the snapshot that it then has. */
export function played(version: Version, which: 'MESH' | 'SITE', level: number): object {
  const { applyEntry, envelopeCodec, envelopeCommand, newEnvelope } = version.envelope
  // As the versions have them, whatever this one's types say of them.
  const machine = version.machines[which] as (typeof version.machines)['MESH']
  const any = version.codec<object>('any', (value) => value as object)
  const group = newEnvelope(machine.empty())
  const nowMs = 1_000_000
  const entries = [
    envelopeCommand.encode({ kind: 'open', nowMs }),
    ...(level === 0 ? [] : [envelopeCommand.encode({ kind: 'feature', level, nowMs })]),
    ...(which === 'MESH' ? MESH : SITE).map((command, serial) =>
      envelopeCommand.encode({
        kind: 'do',
        session: 1,
        serial,
        acknowledged: 0,
        command: any.encode(command),
        nowMs,
      }),
    ),
  ]
  const answers = entries.map((data, index) => {
    const applied = applyEntry(group, machine, index + 1, data)
    return applied.kind === 'answer' ? applied.outcome : applied.kind
  })
  const snapshot = Buffer.from(envelopeCodec(machine).encode(group)).toString('base64')
  return { answers: answers.slice(entries.length - (which === 'MESH' ? MESH : SITE).length), snapshot }
}
