/** Which keys of a spec may change, and when the guest gets them. */
import test from 'ava'
import { changedKeys, changeSpec } from '../../../node/vm/spec/changed-spec.ts'
import { vmSpec } from '../../../node/vm/spec/spec-checks.ts'

const spec = vmSpec.parse({
  name: 'web',
  machine: 2,
  disks: [{ image: 'debian' }, { image: 'installer', media: 'cdrom' }],
  nics: [{ forwards: ['8022:22'] }],
  labels: { rack: '1', ssd: 'true' },
})

const rows: [changes: Record<string, unknown>, atOnce: string[], atNextStart: string[]][] = [
  [{ name: 'shop' }, ['name'], []],
  [{ autostart: false, dependsOn: ['db'], policy: 'pinned' }, ['autostart', 'dependsOn', 'policy'], []],
  [{ labels: { rack: null } }, ['labels'], []],
  [{ memory: '2GiB', cpus: 4 }, [], ['cpus', 'memoryMiB']],
  [{ cpuModel: 'Haswell-v4', firmware: 'uefi' }, [], ['cpuModel', 'firmware']],
  [{ nics: [] }, [], ['nics']],
  [{ boot: 'cdrom', autostart: false }, ['autostart'], ['boot']],
  [{ cpus: 1, memoryMiB: 512, boot: null }, [], []],
]
for (const [changes, atOnce, atNextStart] of rows) {
  test(`${JSON.stringify(changes)} reaches the guest when it says so`, (t) => {
    const changed = changeSpec(spec, changes)
    if (!changed.ok) return t.fail(JSON.stringify(changed.failure))
    const keys = changedKeys(spec, changed.value)
    return t.deepEqual([keys.atOnce.toSorted(), keys.atNextStart.toSorted()], [atOnce, atNextStart])
  })
}

test('a VM of layout 1 gets the newest, and what needs it', (t) => {
  const { machine: _, ...old } = vmSpec.parse({ name: 'web', disks: [{ image: 'debian' }] })
  const latest = changeSpec(old, { machine: 2, boot: 'cdrom' })
  t.like(latest, { ok: true, value: { machine: 2, boot: 'cdrom' } })
  t.deepEqual(changeSpec({ ...old, machine: 2 }, { machine: 1 }), { ok: true, value: old })
})

const refused: [changes: Record<string, unknown>, why: RegExp][] = [
  [{ removedDisks: [] }, /"why":"removedDisks follows from disks/],
  [{ cloudInit: null }, /"why":"cloudInit of an existing VM cannot be changed/],
  [{ machine: 1 }, /"why":"machine: a cdrom needs machine layout 2/],
  [{ memory: '2PB' }, /"why":"memory: a size is a number of MiB/],
  [{ nics: [{ kind: 'bridge', bridge: 'br0', vlan: 5000 }] }, /"why":"nics\[0\]\.vlan: must be at most 4094/],
  [{ nics: [{ vlan: 5 }] }, /"why":"nics\[0\]\.vlan: only a nic of kind bridge/],
  [{ dependsOn: ['web'] }, /"why":"dependsOn\[0\]: a VM cannot depend on itself/],
  [{ name: null }, /"why":"name: is missing/],
  [{ memry: 5 }, /"why":"memry: unknown key; did you mean memory/],
]
for (const [changes, why] of refused) {
  test(`${JSON.stringify(changes)} is refused with the reason`, (t) => {
    const changed = changeSpec(spec, changes)
    t.like(changed, { ok: false, failure: { code: 'USAGE' } })
    t.regex(JSON.stringify(changed), why)
  })
}

test('a CPU level needs layout 3, and the one that a VM got by default goes with that layout', (t) => {
  const { machine: _, ...first } = vmSpec.parse({ name: 'web', disks: [{ image: 'debian' }] })
  for (const old of [first, { ...first, machine: 2 as const }])
    t.regex(JSON.stringify(changeSpec(old, { cpuModel: 'x86-64-v3' })), /x86-64-v3 needs machine layout 3/)
  t.like(changeSpec(first, { machine: 3, cpuModel: 'x86-64-v2-AES' }), {
    value: { cpuModel: 'x86-64-v2-aes' },
  })
  const third = { ...first, machine: 3 as const, cpuModel: 'x86-64-v2-aes' }
  t.deepEqual(changeSpec(third, { machine: 2 }), { ok: true, value: { ...first, machine: 2 } })
  t.false(changeSpec({ ...third, cpuModel: 'x86-64-v3' }, { machine: 2 }).ok)
})
