/**
 * Grows and replaces the overlays of a stopped guest. New overlays are written beside the old overlays, with a token in
 * their names. Writing the token into the disk record commits the change: after a crash `finishSwap` renames the files
 * with that token, and deletes the files with other tokens.
 */
import { readdir, rename, rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { GodwitError } from '../../../../../protocols/errors.ts'
import { syncFolder } from '../../../../../storage/files/system/durable.ts'
import { lastErrorLine, qemuImg } from '../../../common/tools.ts'

const NEXT = /^(disk\d+\.qcow2)\.next-(.+)$/

export const nextPath = (path: string, token: string): string => `${path}.next-${token}`

export async function finishSwap(folder: string, token: string | undefined): Promise<void> {
  const found = (await readdir(folder)).map((name) => NEXT.exec(name)).filter((match) => match !== null)
  for (const [name, target = '', own] of found) {
    if (own === token) await rename(join(folder, name), join(folder, target))
    else await rm(join(folder, name), { force: true })
  }
  if (found.length > 0) await syncFolder(folder)
}

/**
 * Grows an overlay to `bytes` and returns its size, which may already be larger after a crash. The base is not opened,
 * because its file may be incomplete and is never larger than the disk.
 */
export async function growOverlay(path: string, bytes: number): Promise<number> {
  const file = { driver: 'file', filename: resolve(path) }
  const disk = `json:${JSON.stringify({ driver: 'qcow2', file, backing: null })}`
  const run = async (...args: string[]): Promise<string> => {
    const result = await qemuImg(...args)
    if (/No space left/.test(result.stderr)) throw new GodwitError({ code: 'DISK_FULL', path })
    if (result.code !== 0) throw new GodwitError({ code: 'IO', path, why: lastErrorLine('qemu-img', result) })
    return result.stdout
  }
  const info = JSON.parse(await run('info', '--output=json', disk)) as Info
  if (info['virtual-size'] >= bytes) return info['virtual-size']
  // A killed QEMU leaves its bitmaps marked as in use. They are of no use then, and forbid a resize.
  for (const { flags, name } of info['format-specific'].data.bitmaps ?? [])
    if (flags.includes('in-use')) await run('bitmap', '--remove', disk, name)
  await run('resize', '-q', disk, String(bytes))
  await syncFolder(path)
  return bytes
}

type Info = {
  readonly 'virtual-size': number
  readonly 'format-specific': { readonly data: { readonly bitmaps?: { name: string; flags: string[] }[] } }
}
