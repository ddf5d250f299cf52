import test from 'ava'
import { kernelImageOf, kernelIn } from '../../../node/drivers/qemu/small-vm/kernel-image.ts'
import { compareSpecs } from '../../../node/vm/spec/applied-spec.ts'
import { keepingKernel, withKernel } from '../../../node/vm/kernel-disc.ts'
import { vmSpec } from '../../../node/vm/spec/spec-checks.ts'
import type { VmSpec } from '../../../node/vm/spec/spec.ts'

const IMAGE = { image: 'app' }
const CHANGES = { sizeMiB: 64 }
const DATA = { sizeMiB: 16, mount: '/data' }
const KERNEL = { image: 'kernel-x86-64', media: 'cdrom' }
const specWith = (keys: object = {}): VmSpec =>
  vmSpec.parse({ name: 'app', runtime: 'container', isolation: 'vm', disks: [IMAGE, CHANGES], ...keys })

test('only a small VM without a disc gets a kernel, that of its architecture', (t) => {
  t.deepEqual(withKernel(withKernel(specWith())).disks, [IMAGE, CHANGES, KERNEL])
  t.is(withKernel(specWith({ arch: 'arm64' })).disks[2]?.image, 'kernel-arm64')
  t.is(withKernel(specWith({ isolation: 'process' })).disks.length, 2)
})

test('a list of disks without the kernel keeps it in its place', (t) => {
  const before = withKernel(specWith())
  const kept = (...disks: object[]): unknown => keepingKernel(before, specWith({ disks })).disks.slice(2)
  t.deepEqual(kept(IMAGE, CHANGES, DATA), [KERNEL, DATA])
  t.deepEqual(kept({ ...IMAGE, slot: 0 }, { ...CHANGES, slot: 1 }, DATA), [{ ...KERNEL, slot: 2 }, DATA])
  const withVolume = withKernel(specWith({ disks: [IMAGE, CHANGES, { volume: 'data', ...DATA }] }))
  t.deepEqual(keepingKernel(withVolume, specWith({ disks: [IMAGE, CHANGES, DATA] })).disks[2], KERNEL)
  t.deepEqual(compareSpecs(before, specWith(), undefined, false).keys, [])
})

test('a second disc, and too little memory, are refused', (t) => {
  t.throws(() => specWith({ disks: [IMAGE, CHANGES, KERNEL, KERNEL] }), {
    any: true,
    message: /only CD-ROM drive/,
  })
  t.throws(() => specWith({ memoryMiB: 64 }), { any: true, message: /192 MiB/ })
})

test('the image of a kernel is read back, and no other or shortened one', async (t) => {
  const open = (image: Buffer) =>
    kernelIn({ bytes: image.length, read: async (at, into) => image.copy(into, 0, at) })
  const image = kernelImageOf({ arch: 'arm64', initrd: Buffer.from('first'), kernel: Buffer.from('second') })
  t.is(String(await Array.fromAsync((await open(image))?.kernel ?? [])), 'second')
  t.is(await open(image.subarray(0, 4_100)), undefined)
  t.is(await open(Buffer.alloc(512)), undefined)
})
