/** What a running guest can get. */
import test from 'ava'
import { GAP, MIB } from '../../../node/vm/disk-slots.ts'
import { type Plugs, plugsFor } from '../../../node/vm/plugging.ts'
import type { VmSpec } from '../../../node/vm/spec/spec.ts'
import { vmSpec } from '../../../node/vm/spec/spec-checks.ts'

const [system, disc, other] = ['a', 'b', 'c'].map((digit) => ({ image: digit.repeat(64), bytes: MIB }))
const first = { slot: 0, image: 'system' }
const drive = { slot: 2, image: 'disc', media: 'cdrom' }
const running = { name: 'web', machine: 3, disks: [first, drive], nics: [{}] }
const plugs = (changes: object, keys: string[] = []): object =>
  plugsFor(
    vmSpec.parse(running),
    vmSpec.parse({ ...running, ...changes }),
    [system ?? GAP, GAP, disc ?? GAP],
    keys,
  )

test('a disk grows, a disc is changed, and a gap and a free port are filled', (t) => {
  const disks = [
    { ...first, sizeMiB: 2 },
    { ...drive, image: 'other', source: other },
    { slot: 1, sizeMiB: 3 },
  ]
  const { spec, ...rest } = plugs({ disks, nics: [{}, {}], cpus: 2 }, ['disks', 'nics']) as { spec: object }
  t.deepEqual(rest, {
    keys: ['disks', 'nics'],
    changes: [
      { slot: 0, bytes: 2 * MIB },
      { slot: 1, image: GAP.image, bytes: 3 * MIB },
      { slot: 2, ...other },
    ],
    slots: [2, 1],
    cards: [1],
  })
  t.deepEqual(spec, vmSpec.parse({ ...running, disks, nics: [{}, {}] }))
})

test('no disk is plugged in behind a slot that was never filled', (t) => {
  const started = vmSpec.parse({ name: 'web', machine: 5, disks: [first] })
  const next = vmSpec.parse({ ...started, disks: [first, { slot: 2, sizeMiB: 3 }] })
  t.like(plugsFor(started, next, [system ?? GAP], []), {
    why: 'the slot of the removed disk 1 is closed only when its machine starts',
  })
})

test('all else is refused with its reason', (t) => {
  const cases: [object, RegExp][] = [
    [{ cpus: 2 }, /no empty sockets.*--machine 4/],
    [{ memoryMiB: 1024 }, /no empty sockets.*--machine 4/],
    [{ firmware: 'uefi' }, /firmware is fixed/],
    [{ disks: [first] }, /disk 2 goes only while the guest is off/],
    [{ disks: [drive, first] }, /order of its disks/],
    [{ disks: [first, drive, { slot: 3, sizeMiB: 1 }] }, /no free port for disk 3/],
    [{ disks: [first, drive, { ...drive, slot: 1 }] }, /CD-ROM drive cannot/],
    [{ nics: [] }, /not changed or removed/],
    [{ nics: [{}, {}, {}] }, /no free port/],
    [{ nics: [{}, { kind: 'bridge', bridge: 'br0' }] }, /bridges/],
    [{ nics: [{}, { kind: 'network', network: 'shop' }] }, /networks only when it starts/],
  ]
  for (const [changes, why] of cases) t.regex((plugs(changes) as { why: string }).why, why)
})

test('from layout 5 on the spec of a running guest counts the CPUs that were plugged in', (t) => {
  const grown = (started: object, cpus: number): VmSpec => {
    const next = vmSpec.parse({ ...started, pluggedCpus: undefined, cpus })
    return (plugsFor(vmSpec.parse(started), next, [], []) as Plugs).spec
  }
  const once = grown({ ...running, machine: 5, cpus: 2 }, 3)
  t.like(once, { cpus: 3, pluggedCpus: 1 })
  t.like(grown(once, 6), { cpus: 6, pluggedCpus: 4 })
  t.false('pluggedCpus' in grown({ ...running, machine: 4 }, 3), 'older peers do not know the key')
})

test('an ejected disc changes its drive and no disk', (t) => {
  t.like(plugs({ disks: [first, { ...drive, ejected: true }] }), { changes: [], slots: [2] })
})

test('from layout 5 on a guest with a disk and a CD-ROM drive can get two more disks', (t) => {
  const add = (machine: number, ...slots: number[]): object => {
    const started = { ...running, machine, disks: [first, { ...drive, slot: 1 }] }
    const disks = [...started.disks, ...slots.map((slot) => ({ slot, sizeMiB: 1 }))]
    return plugsFor(
      vmSpec.parse(started),
      vmSpec.parse({ ...started, disks }),
      [system ?? GAP, disc ?? GAP],
      [],
    )
  }
  t.like(add(5, 2, 3), { slots: [2, 3] })
  t.like(add(5, 2, 3, 4), { why: 'its machine has no free port for disk 4' })
  t.like(add(4, 2), { why: 'its machine has no free port for disk 2' })
})
