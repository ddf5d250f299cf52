/** The images and programs that the hosts of a page download from the lab. */
import { rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { buildGuestImage } from '../../guest/guest.ts'
import { built, serverImage, smallImage } from '../../guest/server-image.ts'
import { run } from '../../lab/namespaces.ts'
import type { Situation } from '../situation.ts'
import type { Host } from './host.ts'

const LINUX = { debian: serverImage, small: smallImage }
/** The folder of guestfish holds about 400 MB. */
const COPY_MS = 80_000

export const nginxImage = (): Promise<string> => built('container-nginx', 'd')
const guestfish = (): Promise<string> => built('guestfish', 'd')

/** Builds the images whose recipes need the network. Later calls find them in the cache. */
export async function fillCache({ commands, guest }: Situation): Promise<void> {
  await nginxImage()
  if (guest === 'debian' || guest === 'small') await LINUX[guest]()
  if (JSON.stringify(commands).includes('lab guestfish')) await guestfish()
}

export async function installGuestfish(host: Host): Promise<void> {
  await run([`cp -a '${await guestfish()}' '${host.file('/opt/guestfish')}'`], COPY_MS)
  symlinkSync('/opt/guestfish/guestfish', host.file('/usr/local/bin/guestfish'))
}

/** Returns the file that stands for the catalog's Debian. */
export async function cloudImage({ guest }: Situation, scratch: string): Promise<string> {
  if (guest === 'debian') return serverImage()
  const file = join(scratch, 'cloud.qcow2')
  if (guest === 'small') await convert(await smallImage(), file)
  else await writeTinyGuest(file)
  return file
}

export async function writeTinyGuest(file: string): Promise<void> {
  const raw = `${file}.raw`
  await buildGuestImage(raw, {
    bytes: 64 * 1024 ** 2,
    randomBytes: 2 * 1024 ** 2,
    seed: 1,
    isVersatile: true,
    givesSign: true,
    stepTicks: 36,
  })
  await convert(raw, file)
  rmSync(raw)
}

const convert = (raw: string, file: string): Promise<string> =>
  run([`qemu-img convert -f raw -O qcow2 '${raw}' '${file}'`], COPY_MS)
