/** Disks that are grown, added and removed, beside restarts, moves and restores. */
import { zstdCompressSync } from 'node:zlib'
import test from 'ava'
import { digestOf } from '../../../../node/vm/spec/spec-digest.ts'
import type { VmSpec } from '../../../../node/vm/spec/spec.ts'
import { describeFailure } from '../../../../protocols/errors.ts'
import { PointMesh } from './support.ts'
import { ABILITIES } from '../../../pairs/simulated.ts'

const MIB = 1024 ** 2

test('changes of disks wait through a reboot of the peer, a snapshot and moves, and each disk keeps its data', (t) => {
  const mesh = new PointMesh()
  mesh.equip(ABILITIES)
  mesh.run(12_000)
  const spec = { name: 'web', disks: [{ image: 'base' }, { sizeMiB: 1 }, { sizeMiB: 2 }] }
  const created = mesh.typed<{ id: string }>('aa-1', 'vm.create', { spec, host: 'aa-2' })
  const id = created.ok ? created.value.id : t.fail(JSON.stringify(created))
  mesh.until('web runs', () => mesh.whereRuns(id).join() === 'aa-2')
  const disksOf = () => mesh.host(mesh.whereRuns(id)[0] ?? '').disks.shelf.vms.get(id) ?? []
  const sizes = (): number[] => disksOf().map(({ bytes }) => bytes / MIB)
  const shown = (): VmSpec => mesh.value<{ spec: VmSpec }>('aa-1', 'vm.show', { name: id }).spec
  const set = (disks: object[], more = {}): string => {
    const outcome = mesh.typed('aa-1', 'vm.set', { name: id, changes: { disks }, ...more })
    return outcome.ok ? '' : describeFailure(outcome.failure)
  }
  const move = (to: string, mode: string): void => {
    mesh.done('aa-1', 'vm.move', { name: id, to, mode })
    mesh.run(13_000)
  }
  for (const slot of [1, 2]) {
    const { base, written } = disksOf()[slot] ?? t.fail()
    written.set(0, Buffer.alloc(base.chunkBytes, slot))
  }
  const first = { slot: 0, image: 'base' }
  const old = digestOf(shown())

  t.regex(
    set([first, { slot: 1, sizeMiB: 1 }, { slot: 2, sizeMiB: 1 }]),
    /disk 2 has 2 MiB and cannot shrink/,
  )
  t.regex(set([{ image: 'base' }, { sizeMiB: 2 }]), /say which disks stay/)
  t.regex(set([{ slot: 0, sizeMiB: 1 }]), /cannot get another image/)
  t.is(set([first, { slot: 2, sizeMiB: 3 }, { image: 'base' }], { ifDigest: old }), '')
  t.regex(set([first], { ifDigest: old }), /has changed since it was read/)
  t.deepEqual(shown().disks, [first, { slot: 2, sizeMiB: 3 }, { slot: 3, image: 'base', sizeMiB: 1 }])

  const before = sizes()
  const contents = (point: string): VmSpec['disks'] =>
    (JSON.parse(mesh.value<{ spec: string }>('aa-1', 'point.contents', { name: id, point }).spec) as VmSpec)
      .disks
  mesh.done('aa-1', 'vm.snapshot', { name: id, snapshot: 'waiting' })
  t.deepEqual(contents('waiting'), spec.disks)
  move('bb-1', 'live')
  mesh.host('bb-1').kill()
  mesh.host('bb-1').start()
  mesh.run(13_000)
  t.deepEqual(sizes(), before)
  const marked = disksOf().map(({ base }) => base)

  move('aa-1', 'cold')
  const after = [0.25, 512 / MIB, 3, 1]
  t.deepEqual(sizes(), after)
  t.is(disksOf()[2]?.base.image, marked[2]?.image)
  const removal = mesh.points('aa-1', id, true).find(({ description }) => description.endsWith('disk 1'))
  t.deepEqual(contents(removal?.id ?? ''), spec.disks)
  mesh.reboot('aa-1')
  mesh.until('web runs again', () => mesh.whereRuns(id).length > 0)
  t.deepEqual(sizes(), after)
  t.false(
    mesh
      .host('aa-1')
      .disks.keptCopies()
      .some(({ name }) => name.includes('before')),
  )

  // The slot of the removed disk is free again.
  mesh.run(5_000)
  t.is(set([...shown().disks, { sizeMiB: 4 }]), '')
  mesh.value('aa-1', 'vm.restart', { name: id, kill: true })
  t.deepEqual(sizes(), after.with(1, 4))

  mesh.done('aa-1', 'vm.restore', { name: id, point: removal?.id })
  t.deepEqual(shown().disks, spec.disks)
  t.deepEqual(sizes(), before)
  t.is(disksOf()[1]?.base.image, marked[1]?.image)

  // UEFI variables come with an import, and leave with an export at another site.
  const variables = zstdCompressSync('boot entries').toString('base64')
  const imported = { name: 'uefi', firmware: 'uefi', disks: [{ image: 'base' }] }
  t.true(mesh.typed('aa-2', 'vm.import', { spec: imported, variables }).ok)
  mesh.run(13_000)
  const { point } = mesh.done('bb-1', 'vm.export', { name: 'uefi' })
  t.like(mesh.value('bb-1', 'point.contents', { name: 'uefi', point }), { variables })
})
