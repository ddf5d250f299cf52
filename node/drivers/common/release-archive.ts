/**
 * Packs a release as an image: a tar archive of the Debian package's /usr/lib/godwit, with the rest of the package in
 * `.package`.
 *
 * The archive begins with Node and the npm packages, and has no timestamps or owners. So two releases share most of
 * their chunks, and a host can make those chunks from its installed files.
 */
import { readdir, realpath, rename } from 'node:fs/promises'
import { join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { runProgram } from '../../base/program.ts'

const STEADY = ['bin', 'node_modules']
const SAME_BYTES =
  '--format=gnu --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX --hard-dereference'
/** The timeout of packing or unpacking, enough for 170 MiB on the SD card of a small board. */
const RUN_MS = 600_000

const run = (...argv: string[]): Promise<string> =>
  runProgram(argv, { timeoutMs: RUN_MS, quotesErrors: true, outputBytesMax: 4_096 })

const pack = (folder: string, names: readonly string[], to: string): Promise<string> =>
  run('tar', ...SAME_BYTES.split(' '), '-cf', to, '-C', folder, '--', ...names)

export const packSteadyParts = (installed: string, to: string): Promise<string> => pack(installed, STEADY, to)

/**
 * Converts a Debian package into a release archive.
 * @returns The path of the archive, which is in `scratch`.
 * @throws GodwitError IMAGE_INVALID
 */
export async function packRelease(deb: string, scratch: string): Promise<string> {
  const tree = join(scratch, 'tree')
  const home = join(scratch, 'home')
  const archive = join(scratch, 'release.tar')
  try {
    const name = (await run('dpkg-deb', '--field', deb, 'Package')).trim()
    if (name !== 'godwit') throw new Error(`it is the Debian package ${name}, and no release of Godwit`)
    await run('dpkg-deb', '--raw-extract', deb, tree)
    const files = join(await realpath(tree), 'usr/lib/godwit')
    if ((await realpath(files)) !== files) throw new Error('its /usr/lib/godwit is a link')
    await rename(files, home)
    await rename(tree, join(home, '.package'))
    const others = (await readdir(home)).filter((each) => !STEADY.includes(each)).sort()
    await pack(home, [...STEADY, ...others], archive)
    return archive
  } catch (error) {
    throw new GodwitError({ code: 'IMAGE_INVALID', path: deb, why: (error as Error).message })
  }
}
