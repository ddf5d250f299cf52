/**
 * The format of test/fixtures/folders/COMMIT.tar.br, which record-folders.ts writes and folders.test.ts opens. An archive has the data
 * folders of three stopped peers, a pool, a backup repository with its key, and `stored.json`, which says what they held.
 */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { brotliDecompressSync } from 'node:zlib'
import { type Mesh, must, type Peer, type PeerOptions } from '../e2e/support.ts'

export type Stored = {
  /** Each VM, with the last count that its guest printed. */
  readonly vms: readonly { name: string; id: string; site: string; host: string; count: number }[]
  /** The SHA-256 of the image `data`. */
  readonly image: string
  /** The number of uncommitted entries at the end of crane's log of the mesh. */
  readonly uncommitted: number
  /** Absent in releases without recovery points. The digests are those of `digestOfDisks`. */
  readonly points?: {
    /** Of the snapshot `first` of web. */
    readonly snapshot: string
    /** Of the newest backup of web. */
    readonly backup: string
    /** The guest's count was between these two when its memory was saved in the snapshot `warm`. */
    readonly warm: readonly [least: number, most: number]
  }
}

export const archiveOf = (commit: string): string =>
  join(import.meta.dirname, `../fixtures/folders/${commit}.tar.br`)

/** Configures the three peers. They know each other at loopback addresses that no other test has. */
export async function peersOf(
  mesh: Mesh,
  {
    hasPool,
    hasStandby,
    ...options
  }: PeerOptions & { readonly hasPool: boolean; readonly hasStandby: boolean },
): Promise<[crane: Peer, quay: Peer, mast: Peer]> {
  const at = (host: number): PeerOptions => ({
    ...options,
    driver: 'tcg',
    address: `127.0.72.${host}`,
    listen: 19_720,
  })
  return [
    await mesh.peer('crane', 'harbour', { ...at(1), pools: hasPool ? ['bulk'] : [] }),
    await mesh.peer('quay', 'harbour', { ...at(2), driver: hasStandby ? 'tcg' : 'none' }),
    await mesh.peer('mast', 'hill', at(3)),
  ]
}

export function unpack(commit: string, folder: string): Stored {
  execFileSync('tar', ['-x', '-C', folder], { input: brotliDecompressSync(readFileSync(archiveOf(commit))) })
  return JSON.parse(readFileSync(join(folder, 'stored.json'), 'utf8')) as Stored
}

/** Returns the SHA-256 of the raw disks that `godwit vm export` writes for these arguments. */
export async function digestOfDisks(mesh: Mesh, peer: Peer, args: string): Promise<string> {
  const folder = join(mesh.folder, 'exported')
  must(await mesh.godwit(peer, ['vm', 'export', ...args.split(' '), folder, '--format', 'raw']))
  const digest = createHash('sha256')
  for (const name of readdirSync(folder).toSorted())
    if (name.endsWith('.raw')) digest.update(readFileSync(join(folder, name)))
  rmSync(folder, { recursive: true })
  return digest.digest('hex')
}
