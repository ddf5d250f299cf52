/** Volumes in specs: the flag, changes of the list of disks, and which of them a host may mount. */
import test from 'ava'
import { volumeOf } from '../../../node/cli/commands/vms/volume-flag.ts'
import { changeDisks } from '../../../node/vm/changed-disks.ts'
import { GAP, MIB } from '../../../node/vm/disk-slots.ts'
import { withMarks } from '../../../node/vm/mountable.ts'
import { vmSpec } from '../../../node/vm/spec/spec-checks.ts'
import type { VmSpec } from '../../../node/vm/spec/spec.ts'
import { type FreeVolume, withOwnVolumes } from '../../../node/vm/volume-disks.ts'

const content = { image: 'a'.repeat(64), bytes: 8 * MIB }
const FREE = new Map(
  [
    ['own', true],
    ['foreign', false],
  ].map(([name, is]) => [name, { sizeMiB: 8, isMountable: is === true, content }]),
)
const volume = (name: string): FreeVolume | undefined => FREE.get(name)
const specWith = (disks: object[], more = {}): VmSpec => vmSpec.parse({ name: 'web', disks, ...more })

test('--volume has a name, a path and a mode', (t) => {
  t.deepEqual(volumeOf('data:/srv:ro'), { volume: 'data', mount: '/srv', readOnly: true })
  t.deepEqual(volumeOf('data'), { volume: 'data' })
  for (const text of ['', './data:/srv', '/srv', 'data:srv', 'data:/srv:z']) t.throws(() => volumeOf(text))
})

test("only a container on the host's kernel needs the mark of a free volume", (t) => {
  const marked = (name: string, more = {}) =>
    withMarks(
      specWith([{ image: 'app' }, { sizeMiB: 1 }, { volume: name, mount: '/srv', mountable: true }], {
        runtime: 'container',
        ...more,
      }),
      { volume, containerIn: () => ({ arch: 'x86-64' }) },
    )
  for (const name of ['own', 'new']) t.like(marked(name), { value: { disks: { 2: { mountable: true } } } })
  t.like(marked('foreign'), { failure: { next: 'the same with --isolation vm' } })
  t.like(marked('own', { isolation: 'vm' }), { ok: true, value: { disks: { 2: { mountable: undefined } } } })
})

test('a volume goes by its name, and its slot is not given out before it is stored', (t) => {
  const before = specWith([{ sizeMiB: 1 }, { volume: 'data', sizeMiB: 1 }])
  const changed = (from: VmSpec, disks: object[]): VmSpec =>
    changeDisks(from, specWith(disks), {
      shown: from,
      recorded: [],
      present: [content, GAP],
      volume,
      image: () => content,
    })
  const swapped = changed(before, [
    { slot: 0, sizeMiB: 1 },
    { slot: 1, volume: 'own' },
  ])
  t.like(swapped, {
    disks: { 1: { slot: 2, sizeMiB: 8, source: content } },
    removedDisks: [{ volume: 'data' }],
  })
  t.is(changed(swapped, [...swapped.disks, { sizeMiB: 1 }]).disks[2]?.slot, 3)
  t.like(changed(before, [{ slot: 0, volume: 'root' }]).disks, [{ slot: 0, volume: 'root', sizeMiB: 1 }])
  t.throws(() => changed(before, [{ slot: 0, volume: 'own' }]), { message: /which exists/ })
  t.throws(() => changed(before, [{ slot: 1, sizeMiB: 1 }]), { message: /stays volume data/ })
})

test('long names stay valid and distinct with a suffix', (t) => {
  t.notThrows(() =>
    specWith(['2', '3'].flatMap((suffix) => withOwnVolumes([{ volume: 'a'.repeat(63) }], suffix))),
  )
})
