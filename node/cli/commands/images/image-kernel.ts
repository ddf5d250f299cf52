/** `image kernel`: this command makes the image, and the peer imports it as any file. */
import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Command, OWN } from '../../command.ts'
import { readByPeer } from '../../named-files.ts'
import type { Session } from '../../session.ts'
import { JOB_TIMEOUT, start } from '../job.ts'

export const IMAGE_KERNEL: Command = {
  name: 'image kernel',
  summary: 'Make the kernel that containers with --isolation vm boot',
  about:
    "Downloads Debian's newest cloud kernel and a few programs with this machine's apt, and imports them as kernel-x86-64 or " +
    'kernel-arm64. It installs nothing. A container keeps its version until `godwit vm set NAME --cdrom kernel-x86-64`.',
  options: [
    {
      flags: '--arch <arch>',
      summary: 'architecture of the containers',
      choices: ['x86-64', 'arm64'],
      otherwise: 'x86-64',
    },
    { flags: '--usb', summary: "take Debian's larger kernel, for containers with USB devices" },
  ],
  examples: [
    ['image kernel', 'the first one, or a newer one'],
    ['image kernel --arch arm64', 'for arm64, on any machine'],
  ],
  ending: OWN,
  timeout: JOB_TIMEOUT,
  run: makeKernel,
}

async function makeKernel(session: Session): Promise<number> {
  const { debianKernel } = await import('../../../drivers/qemu/small-vm/debian-kernel.ts')
  const { kernelImageOf } = await import('../../../drivers/qemu/small-vm/kernel-image.ts')
  const { kernelName } = await import('../../../vm/kernel-disc.ts')
  const arch = session.text('arch') === 'arm64' ? 'arm64' : 'x86-64'
  const name = kernelName(arch)
  // Checks first that a peer answers, because the download would be wasted without one.
  await session.get('image.list', {})
  await using folder = await mkdtempDisposable(join(tmpdir(), 'godwit-kernel-'))
  session.note(`downloading Debian's packages, about ${session.has('usb') ? 90 : 40} MB`)
  const kernel = await debianKernel(arch, folder.path, session.has('usb'))
  session.note(`Linux ${kernel.release}`)
  const file = join(folder.path, name)
  await writeFile(file, kernelImageOf(kernel))
  return await readByPeer(session, file, (path) =>
    start(session, 'image.import', { name, path, format: 'raw', replace: true }, 'command'),
  )
}
