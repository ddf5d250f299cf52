/** The images that the hosts of a page download from the lab. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { buildGuestImage } from '../../guest/guest.ts'
import { built, serverImage, smallImage } from '../../guest/server-image.ts'
import { run } from '../../lab/namespaces.ts'
import type { Situation } from '../situation.ts'

const LINUX = { debian: serverImage, small: smallImage }

export const nginxImage = (): Promise<string> => built('container-nginx', 'd')

/** Builds the images whose recipes need the network. Later calls find them in the cache. */
export async function fillCache({ guest }: Situation): Promise<void> {
  await nginxImage()
  if (guest === 'debian' || guest === 'small') await LINUX[guest]()
}

/** Returns the file that stands for the catalog's Debian. */
export async function cloudImage({ guest }: Situation, scratch: string): Promise<string> {
  if (guest === 'debian' || guest === 'small') return LINUX[guest]()
  const file = join(scratch, 'tiny.qcow2')
  await writeTinyGuest(file)
  return file
}

export async function writeTinyGuest(file: string): Promise<void> {
  const raw = `${file}.raw`
  await buildGuestImage(raw, {
    bytes: 64 * 1024 ** 2,
    randomBytes: 2 * 1024 ** 2,
    seed: 1,
    isVersatile: true,
  })
  await run([`qemu-img convert -f raw -O qcow2 '${raw}' '${file}'`])
  rmSync(raw)
}
