import test from 'ava'
import { CPU_OVERCOMMIT } from '../../../node/state/capacity.ts'
import type { Host, PlaceRequest } from '../../../node/placement/filters.ts'
import { place, verdictsOn } from '../../../node/placement/place.ts'
import { vmSpec } from '../../../node/vm/spec/spec-checks.ts'
import { writeSpec } from '../../../node/vm/spec/stored-spec.ts'
import { spelled } from '../../../protocols/wording/phrases.ts'
import { fc, testProp } from '../../properties.ts'
import { placeCopy } from '../../../node/placement/place-copy.ts'
import type { SiteVm } from '../../../node/state/site.ts'

const GIB = 1024 ** 3
const request: PlaceRequest = { vm: 'till', cpus: 2, memoryMiB: 1024, diskBytes: 4 * GIB, labels: {} }

type Change = Partial<Omit<Host, 'capacity' | 'committed'>> & {
  capacity?: Partial<Host['capacity']>
  committed?: Partial<Host['committed']>
}

const host = (id: string, { capacity, committed, ...rest }: Change = {}): Host => ({
  id,
  name: `host-${id}`,
  capacity: { cpus: 2, memoryMiB: 4096, diskBytes: 16 * GIB, driver: 'kvm', labels: {}, ...capacity },
  committed: { cpus: 0, memoryMiB: 0, diskBytes: 0, ...committed },
  vms: [],
  available: true,
  why: '',
  ...rest,
})

const able = (changed: object): Host => {
  const abilities = { machines: [1, 2], uefi: true, v2: true, bridges: ['br0'], vlans: [], ...changed }
  return host('a', { published: { abilities } })
}
const specText = (more: object): string =>
  writeSpec(vmSpec.parse({ name: 'till', disks: [{ image: 'debian' }], ...more }))

const refusals: [what: string, host: Host, asked: Partial<PlaceRequest>, why: string][] = [
  ['drains', host('a', { available: false, why: 'is draining' }), {}, 'is draining'],
  ['cannot be reached', host('a', { available: false }), {}, 'is unreachable'],
  [
    'has no hypervisor',
    host('a', { capacity: { driver: 'none' } }),
    {},
    'cannot run guests: it has no hypervisor',
  ],
  [
    'lacks one MiB',
    host('a', { committed: { memoryMiB: 3073 } }),
    {},
    '1024 MiB of memory wanted, 1023 of 4096 free',
  ],
  [
    'has committed more memory than it has',
    host('a', { committed: { memoryMiB: 5000 } }),
    {},
    '1024 MiB of memory wanted, 0 of 4096 free',
  ],
  ['lacks one virtual CPU', host('a', { committed: { cpus: 7 } }), {}, '2 virtual CPUs wanted, 1 of 8 free'],
  [
    'lacks one byte of disk',
    host('a', { committed: { diskBytes: 12 * GIB + 1 } }),
    {},
    '4096 MiB of disk wanted, 4095 of 16384 free',
  ],
  [
    'lacks the layout',
    able({ machines: [1] }),
    { spec: specText({ machine: 2 }) },
    'does not have machine layout 2',
  ],
  [
    'lacks the firmware',
    able({ uefi: false }),
    { spec: specText({ firmware: 'uefi' }) },
    'has no UEFI firmware: install the package ovmf there',
  ],
  [
    'lacks the CPU',
    able({ v2: false }),
    { spec: specText({ machine: 2 }) },
    'has a CPU below x86-64-v2, the default of machine layout 2: name another with --cpu-model',
  ],
  [
    'lacks a bridge',
    able({ bridges: ['br1'] }),
    { spec: specText({ nics: [{ kind: 'bridge', bridge: 'br0' }] }) },
    'has no bridge br0, only br1',
  ],
  [
    'has a bridge without VLANs',
    able({}),
    { spec: specText({ nics: [{ kind: 'bridge', bridge: 'br0', vlan: 10 }] }) },
    'has no VLANs on bridge br0: ip link set br0 type bridge vlan_filtering 1 (kernels without CONFIG_BRIDGE_VLAN_FILTERING refuse it)',
  ],
  [
    'is of an older version',
    host('a', { published: { abilities: undefined } }),
    { spec: specText({ nics: [{ kind: 'user', forwards: ['8022:22'] }] }) },
    'has not announced that it knows nics[0].forwards of the spec: it runs an older version, or was just started',
  ],
  ['lacks a label', host('a'), { labels: { gpu: 'yes' } }, 'has no label gpu=yes'],
  [
    'lacks a label named like a property of every object',
    host('a'),
    { labels: { constructor: 'x' } },
    'has no label constructor=x',
  ],
  [
    'has another label',
    host('a', { capacity: { labels: { rack: '2' } } }),
    { labels: { rack: '1' } },
    'has label rack=2, not 1',
  ],
]

for (const [what, refused, asked, why] of refusals) {
  test(`a host that ${what} is refused with the reason`, (t) => {
    t.like(spelled(place({ ...request, ...asked }, [refused])), {
      ok: false,
      reasons: [{ host: 'host-a', why }],
    })
    const other = host('b', { capacity: { labels: { gpu: 'yes', constructor: 'x', rack: '1' } } })
    const placed = place({ ...request, ...asked }, [refused, other])
    t.is(placed.ok && placed.host, 'b')
    t.is(spelled(verdictsOn({ ...request, ...asked }, [refused, other])[0]?.verdict.refusal), why)
  })
}

test('a host of an older version takes what that version knows, whatever its bridges', (t) => {
  const spec = specText({ firmware: 'uefi', nics: [{ kind: 'bridge', bridge: 'br9' }] })
  t.true(place({ ...request, spec }, [host('a', { published: { abilities: undefined } })]).ok)
})

const choices: [rule: string, hosts: Host[], chosen: string][] = [
  [
    'an exact fit is enough',
    [host('a', { committed: { memoryMiB: 3072, cpus: 6, diskBytes: 12 * GIB } })],
    'a',
  ],
  ['ties go by id, whatever the order', [host('c'), host('a'), host('b')], 'a'],
  [
    'least committed memory wins',
    [host('a', { committed: { memoryMiB: 1024 } }), host('b', { committed: { memoryMiB: 512 } })],
    'b',
  ],
  [
    'by share of the host, not by MiB',
    [
      host('a', { committed: { memoryMiB: 1024 } }),
      host('b', { capacity: { memoryMiB: 65_536 }, committed: { memoryMiB: 8192 } }),
    ],
    'b',
  ],
]

for (const [rule, hosts, chosen] of choices) {
  test(`of hosts that fit: ${rule}`, (t) => {
    const placed = place(request, hosts)
    t.is(placed.ok && placed.host, chosen)
  })
}

test('without hosts the refusal has no reasons', (t) => {
  t.deepEqual(place(request, []), { ok: false, reasons: [], causes: [] })
})

const amounts = fc.record({ cpus: fc.nat(64), memoryMiB: fc.nat(8192), diskBytes: fc.nat(32) })
const anyHosts = fc.array(amounts, { maxLength: 5 })

testProp(
  'VMs placed one after the other never exceed the capacity of a host',
  [anyHosts, fc.array(amounts, { maxLength: 40 })],
  (t, sizes, vms) => {
    const hosts = sizes.map((capacity, index) => host(String(index), { capacity }))
    for (const [index, vm] of vms.entries()) {
      const placed = place({ ...vm, vm: `vm-${index}`, labels: {} }, hosts)
      if (!placed.ok) {
        t.deepEqual(new Set(placed.reasons.map(({ host }) => host)), new Set(hosts.map(({ name }) => name)))
        t.true(placed.reasons.every(({ why }) => spelled(why).length > 0))
        continue
      }
      const { committed } = hosts.find(({ id }) => id === placed.host) as Host
      committed.cpus += vm.cpus
      committed.memoryMiB += vm.memoryMiB
      committed.diskBytes += vm.diskBytes
    }
    t.deepEqual(
      hosts.filter(
        ({ capacity, committed }) =>
          committed.memoryMiB > capacity.memoryMiB ||
          committed.diskBytes > capacity.diskBytes ||
          committed.cpus > capacity.cpus * CPU_OVERCOMMIT,
      ),
      [],
    )
  },
)

test('a host whose pool hangs, or that cannot write, may hold a copy later', (t) => {
  const vm = {
    id: 'till',
    name: 'till',
    spec: specText({ pool: 'bulk' }),
    disks: [{ image: 'debian', bytes: GIB }],
  } as unknown as SiteVm
  for (const [standby, code] of [
    [able({ pools: [{ name: 'bulk', bytes: 8 * GIB, fault: 'does not answer' }] }), 'temporary'],
    [host('a', { published: { abilities: able({}).published?.abilities, cannotWrite: true } }), 'unwritable'],
    [able({ pools: [{ name: 'bulk', bytes: 1 }] }), 'no-standby'],
  ] as const)
    t.like(placeCopy(vm, [standby], { preferred: [] }), { cause: { code } })
})
