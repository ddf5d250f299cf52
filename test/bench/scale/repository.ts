/** Two backups of a tiny VM, a list and a restore, at a place that has 10 TiB of other backups: a real index over sparse packs. */
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { closeSync, ftruncateSync, mkdirSync, openSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { folderObjects } from '../../../storage/backup/folder.ts'
import { packName, writeIndex } from '../../../storage/backup/packs.ts'
import { openRepository, randomName } from '../../../storage/backup/repository.ts'
import { Mesh, must } from '../../e2e/support.ts'
import { lower, type Row } from '../bench.ts'
import { createHalted, importHalted, type Part, peakMib, whileWatched } from './readings.ts'

export const REPOSITORY = 'repository'
const TIB = 10
/** A real pack has about 90 chunks of 256 KiB. These have 1,024, which only makes the listing shorter. */
const PACK = { chunks: 1_024, entryBytes: 36, perTib: 4_096 }
const LIMIT = { limitMs: 30 * 60_000 }

export const largeRepository: Part = async (shares, print) => {
  const rows: Row[] = []
  for (const share of shares) {
    const mesh = new Mesh()
    const tib = TIB * share
    const name = `${REPOSITORY} of ${tib} TiB`
    try {
      const peer = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
      const place = join(mesh.folder, 'place')
      const backup = async (): Promise<number> => {
        const startedMs = performance.now()
        must(await mesh.godwit(peer, ['vm', 'backup', 'web', '--to', place, '--plain'], LIMIT))
        return (performance.now() - startedMs) / 1_000
      }
      await mesh.form(peer)
      await importHalted(mesh, peer)
      must(await mesh.godwit(peer, createHalted('web')))
      await backup()
      await seed(place, tib)
      print(`${name}: seeded`)
      const watched = await whileWatched(name, peer, async () => {
        rows.push(
          lower(name, 'first_backup_s', await backup(), 's'),
          lower(name, 'next_backup_s', await backup(), 's'),
        )
        must(await mesh.godwit(peer, ['backup', 'list', place], LIMIT))
        must(
          await mesh.godwit(
            peer,
            ['backup', 'restore', place, 'harbour/web', '--as', 'again', '--yes'],
            LIMIT,
          ),
        )
      })
      const worker = execFileSync('pgrep', ['-P', String(peer.process?.pid), '-f', 'godwit-backup'], {
        encoding: 'utf8',
      })
      const mib = peakMib(Number(worker))
      rows.push(
        ...watched,
        lower(name, 'backup_process_mib_per_tib', mib / tib, 'MiB', { must: 250, aim: 60 }),
      )
    } finally {
      await mesh.close()
    }
  }
  return rows
}

async function seed(place: string, tib: number): Promise<void> {
  const repository = await openRepository(folderObjects(place), undefined)
  for (let made = 0; made < tib; made++) {
    const packs = Array.from({ length: PACK.perTib }, () => ({
      id: randomName(),
      table: randomBytes(PACK.chunks * PACK.entryBytes),
    }))
    for (const { id, table } of packs) {
      for (let at = PACK.entryBytes - 4; at < table.length; at += PACK.entryBytes)
        table.writeUInt32BE(8_000, at)
      const path = join(place, packName(id))
      mkdirSync(dirname(path), { recursive: true })
      const file = openSync(path, 'w')
      ftruncateSync(file, 8 * 1024 ** 2)
      closeSync(file)
    }
    await writeIndex(repository, packs)
  }
}
