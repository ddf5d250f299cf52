/**
 * Writes and reads the image from which a container with `isolation: vm` boots (node/vm/kernel-disc.ts):
 *
 *   4 KiB of JSON, padded with zeros │ the initrd │ the kernel │ zeros up to a whole MiB
 *
 * It has only Debian's files (debian-kernel.ts). The host adds Godwit's scripts at each start, so those scripts may use
 * nothing that an image of an earlier version lacks.
 */
import { z } from 'zod'

const HEADER_BYTES = 4_096
const MIB = 1024 ** 2
/** The allowed size of the kernel and of the initrd, both of which each start copies. Debian's files have about 30 MiB. */
const length = z
  .int()
  .min(1)
  .max(128 * MIB)

const header = z.object({
  godwitKernel: z.literal(1),
  arch: z.string().max(16),
  initrdBytes: length,
  kernelBytes: length,
})

export type Kernel = { readonly arch: string; readonly initrd: Buffer; readonly kernel: Buffer }

export function kernelImageOf({ arch, initrd, kernel }: Kernel): Buffer {
  const text = JSON.stringify({
    godwitKernel: 1,
    arch,
    initrdBytes: initrd.length,
    kernelBytes: kernel.length,
  })
  const bytes = Math.ceil((HEADER_BYTES + initrd.length + kernel.length) / MIB) * MIB
  return Buffer.concat([Buffer.from(text.padEnd(HEADER_BYTES, '\0')), initrd, kernel], bytes)
}

type Readable = { readonly bytes: number; read(position: number, into: Buffer): Promise<unknown> }

/**
 * Reads a range of an image one MiB at a time. The buffer is reused, so each part is valid only until the next part is
 * requested.
 */
export async function* partsOf(image: Readable, start: number, bytes: number): AsyncGenerator<Buffer> {
  const buffer = Buffer.alloc(Math.min(bytes, MIB))
  for (let at = 0; at < bytes; at += MIB) {
    const part = buffer.subarray(0, bytes - at)
    await image.read(start + at, part)
    yield part
  }
}

type Opened = { readonly arch: string } & Readonly<Record<'initrd' | 'kernel', AsyncIterable<Buffer>>>

/** Returns the kernel and initrd in a kernel image, or undefined for any other image. */
export async function kernelIn(image: Readable): Promise<Opened | undefined> {
  const text = Buffer.alloc(Math.min(HEADER_BYTES, image.bytes))
  await image.read(0, text)
  try {
    const { arch, initrdBytes, kernelBytes } = header.parse(JSON.parse(text.toString().replaceAll('\0', '')))
    if (HEADER_BYTES + initrdBytes + kernelBytes > image.bytes) return undefined
    const initrd = partsOf(image, HEADER_BYTES, initrdBytes)
    return { arch, initrd, kernel: partsOf(image, HEADER_BYTES + initrdBytes, kernelBytes) }
  } catch {
    return undefined
  }
}
