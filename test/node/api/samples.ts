/** Parameters for every operation, made from its schema: each option is there, and none has its default. */
import assert from 'node:assert/strict'
import { z } from 'zod'

type Json = z.core.JSONSchema.JSONSchema

export const ULID = '01JQ0000000000000000000000'
const TEXTS = [
  'x',
  ULID,
  'a'.repeat(64),
  `harbour1-${ULID}`,
  '2026-01-01T00:00:00Z',
  '/etc',
  'https://localhost',
  `sha256:${'a'.repeat(64)}`,
  '10.77.0.2',
  '10.77.0.0/16',
  `${'A'.repeat(43)}=`,
  `AAAAC3NzaC1lZDI1NTE5AAAAI${'A'.repeat(43)}`,
  `AAAAC3NzaC1lZDI1NTE5AAAAI${'A'.repeat(43)}:${'A'.repeat(86)}==`,
]
/** For what a schema does not look into. */
const NESTED = { list: [{ key: 'value', empty: {}, none: null }], map: { key: [1, [2]] } }

/** @param given Values for keys at any depth, where a schema asks more than it says. `undefined` leaves the key out. */
export function sampleOf(
  schema: z.ZodType,
  given: Readonly<Record<string, unknown>>,
): Record<string, unknown> {
  const make = (json: Json): unknown => {
    const [choice] = json.anyOf ?? json.oneOf ?? []
    if (choice !== undefined) return make({ ...choice, default: json.default })
    if (json.const !== undefined) return json.const
    if (json.enum !== undefined) return json.enum.findLast((each) => each !== json.default)
    const { items, prefixItems, properties } = json
    const [type] = [json.type].flat()
    if (type === 'boolean') return json.default !== true
    if (type === 'string') return textFor(json)
    if (type === 'integer' || type === 'number') return Math.ceil(Math.max(json.minimum ?? 0, 0)) + 1
    if (type === 'array') return (prefixItems ?? [items]).map((each) => make(each as Json))
    if (type !== 'object') return NESTED
    const fields = Object.entries(properties ?? { key: json.additionalProperties })
    return Object.fromEntries(
      fields
        .map(([key, each]) => [key, Object.hasOwn(given, key) ? given[key] : make(each as Json)])
        .filter(([, value]) => value !== undefined),
    )
  }
  return make(z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' })) as Record<string, unknown>
}

function textFor({ minLength = 0, pattern }: Json): string {
  const found = TEXTS.find((text) => new RegExp(pattern ?? '').test(text))
  assert(found !== undefined, `no sample matches ${pattern}: add one to TEXTS`)
  return found.padEnd(minLength, 'x')
}

/** Only what a schema requires. */
export function leastOf(schema: z.ZodType, given: Readonly<Record<string, unknown>>): object {
  const { required = [] } = z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' })
  return Object.fromEntries(Object.entries(sampleOf(schema, given)).filter(([key]) => required.includes(key)))
}

const VM = `harbour1-${ULID}`
const CARD = { kind: 'user', mac: '52:54:00:11:22:33', forwards: ['8022:22'] }
const SPEC = {
  name: 'web',
  cpus: 2,
  memoryMiB: 64,
  disks: [{ image: 'base' }],
  nics: [CARD],
  labels: { rack: 'a' },
}
const GIVEN = {
  name: VM,
  path: '/etc',
  keep: '7d',
  spec: JSON.stringify(SPEC),
  positions: undefined,
  until: undefined,
}
/** The earlier steps of a dry run have their specs as text, also where the request has an object. */
export const EARLIER = [{ id: VM, name: 'web', host: 'x', wanted: 'stopped', spec: GIVEN.spec, bytes: 1 }]
const EPOCH = [0, 1, 0, 2]
const DISKS = [{ image: 'a'.repeat(64), bytes: 512 }]
export const POINT = {
  id: ULID,
  vm: VM,
  name: 'web',
  epoch: EPOCH,
  number: 1,
  atMs: 1,
  cause: 'schedule',
  lineage: [],
  guest: 'off',
  spec: GIVEN.spec,
  disks: DISKS,
}
const VOLUME = { name: 'data', project: 'default', sizeMiB: 1, isMountable: true, dataBytes: 0 }
const POLICY = {
  mode: 'recommend',
  thresholds: { move: '75%' },
  spare: false,
  prices: { unit: 'ct', hourly: Array<number>(168).fill(0) },
}
const EXCEPT: Readonly<Record<string, object>> = {
  'point.delete': { takenUnder: EPOCH },
  'vm.snapshot.group': { names: ['web', 'db'] },
  'vm.create-from': {
    disks: DISKS,
    origin: { id: ULID, lineage: [ULID], variables: DISKS[0] },
    addresses: [],
  },
  'backup.restore': { addresses: [] },
  'backup.recover': { addresses: [] },
  'backup.revive': { point: POINT },
  'backup.revive-volume': { volume: VOLUME },
  'backup.restore-volume': { as: 'data' },
  'backup.tend-volume': { rule: { to: '/mnt/usb', via: 'x', every: '1d' }, volume: VOLUME },
  'backup.findings': { findings: [{ kind: 'verify', to: '/nas', why: 'damaged' }] },
  'replica.offer': { point: POINT, step: { after: POINT.id, deltas: [] } },
  'replica.settings': {
    settings: { vm: POINT.vm, epoch: EPOCH, serial: 1, nextPoint: 1, settings: '{}', wanted: 'running' },
  },
  'policy.apply': { policy: POLICY },
  'policy.test': { policy: POLICY },
  'sleep.means': { card: { macs: [CARD.mac], address: '192.0.2.1' } },
  'sleep.inherit': { what: { point: POINT, role: 'replica', keepMs: 1 } },
  'early.hold': { host: `12D3KooW${'1'.repeat(44)}` },
  'fleet.upload': { part: 'AAAA' },
  'pair.renew': { epoch: EPOCH },
  'pair.waive': { epoch: EPOCH, holds: EPOCH },
  'lease.open': { epoch: EPOCH },
  'lease.renew': { of: [] },
  'lease.waive': { epoch: EPOCH, holds: EPOCH },
  'pair.open': { epoch: EPOCH, point: POINT },
  'failover.place': { point: POINT },
  'vm.create': { spec: SPEC, earlier: EARLIER },
  'spec.explain': { spec: SPEC },
  'vm.import': { spec: SPEC },
  'backup.exists': { rule: { to: '/mnt/usb', via: 'x', every: '1d' } },
  'backup.tend': { rule: { to: '/mnt/usb', via: 'x', every: '1d' } },
  'backup.sealed-key': { owner: '0'.repeat(16) },
  'owner-key.set': { key: 'A'.repeat(43) },
  'setup.save': { site: 'abcd1234' },
  'setup.plan': { siteId: 'abcd1234' },
  'setup.sealed': { siteId: 'abcd1234', subject: 'site' },
  'setup.restore': { siteId: 'abcd1234' },
  'setup.restore-vm': { siteId: 'abcd1234' },
  'setup.read': { subject: 'site' },
  'vm.move': { window: { from: 60, until: 120 } },
  'vm.move-batch': { window: { from: 60, until: 120 } },
  'vm.forecast': { window: { from: 60, until: 120 } },
  'vm.rehearse': { window: { from: 60, until: 120 } },
  'vm.create-here': { spec: SPEC, earlier: EARLIER },
  'project.create': { name: 'retail' },
  'volume.create': { name: 'data' },
  'project.set': { name: 'retail' },
  'network.create': { name: 'shop' },
  'network.overlaps': { subnet: '10.77.0.0/16' },
  'site.offer': { rules: { prefer: [{ if: 'site = hill', weight: 10 }], otherSites: true } },
  'image.pin': { name: 'a'.repeat(64), peer: undefined },
  events: { after: undefined },
  'token.create': { name: 'box' },
  'token.create-viewer': { name: 'anna' },
}

/** Valid parameters of an operation or a question. `given` goes before the usual values, unless only those are valid. */
export const requestOf = (method: string, schema: z.ZodType, given: object = {}): Record<string, unknown> =>
  sampleOf(schema, { ...GIVEN, ...given, ...EXCEPT[method] })
