/** The disks of real Linux guests. Each is kept in a cache folder, and built again when its recipe has changed. */
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { homedir, tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { online } from './online.ts'

/** The server takes two to six minutes on an idle machine. */
const BUILD_MS = 30 * 60_000

/** A whole Debian with systemd and cloud-init (debian-server.sh). */
export const serverImage = (): Promise<string> => built('debian-server', 'qcow2')

/** The same server after one boot, with `gib` of tables, as a compressed qcow2 file (grown-server.sh). */
export const grownServerImage = async (gib: number): Promise<string> =>
  built('grown-server', 'qcow2', [await serverImage(), String(gib)])

/** A folder with kernel, initrd and root of a Debian that can be a host (debian-host.sh), with further `packages`. */
export const hostSystem = (suite: Suite = 'bookworm', packages: readonly string[] = []): Promise<string> =>
  built('debian-host', 'd', [suite, ...packages])
export type Suite = 'bookworm' | 'trixie'

/** Boots in seconds with 128 MiB (small-linux.sh). */
export const smallImage = (...extras: 'database'[]): Promise<string> => built('small-linux', 'raw', extras)

/** Boots with Secure Boot, and without virtio (uefi-linux.sh). */
export const uefiImage = (arch: 'amd64' | 'arm64'): Promise<string> => built('uefi-linux', 'raw', [arch])

export async function built(name: string, format: string, args: readonly string[] = []): Promise<string> {
  const recipe = join(import.meta.dirname, `${name}.sh`)
  const hash = createHash('sha256').update(args.join())
  for (const file of [recipe, ...globSync(join(import.meta.dirname, name, '*')).toSorted()])
    hash.update(readFileSync(file))
  const cache = join(process.env['XDG_CACHE_HOME'] ?? join(homedir(), '.cache'), 'godwit')
  const image = join(cache, `${name}-${hash.digest('hex').slice(0, 16)}.${format}`)
  if (existsSync(image)) return image
  await mkdir(cache, { recursive: true })
  const folder = await mkdtemp(join(tmpdir(), 'godwit-server-'))
  try {
    await promisify(execFile)(...online(recipe, [folder, image, ...args]), { timeout: BUILD_MS })
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
  return image
}

/** What the guest's database said on the console: the rows that it found at each start, and had each time that one was committed. */
export const ledgerLines = (log: string): { isStart: boolean; rows: number }[] =>
  [...log.matchAll(/ledger: (starts with|has) (\d+) rows/g)].map(([, what, rows]) => ({
    isStart: what === 'starts with',
    rows: Number(rows),
  }))
