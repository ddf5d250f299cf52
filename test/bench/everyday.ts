/** `everyday`: operations as a user types them, from typing to the prompt, each beside the plain tool that does the same work. */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { useQemu10 } from '../guest/qemu-10.ts'
import { type Bench, median, type Row, row } from './bench.ts'
import { backups, files, site } from './everyday/backups.ts'
import { container } from './everyday/container.ts'
import { Disks, type Size } from './everyday/disks.ts'
import { copies, moves, pool } from './everyday/hosts.ts'
import { images, many, snapshots } from './everyday/one-host.ts'
import { type Part, Rig } from './everyday/rig.ts'
import { tenfold } from './everyday/tenfold.ts'

const BOTH: readonly Size[] = ['tiny', 'large']
const PARTS: Readonly<Record<string, readonly [Part, readonly Size[]]>> = {
  images: [images, BOTH],
  snapshots: [snapshots, BOTH],
  backups: [backups, BOTH],
  site: [site, BOTH],
  files: [files, ['large']],
  copies: [copies, BOTH],
  moves: [moves, BOTH],
  pool: [pool, BOTH],
  many: [many, ['tiny']],
  container: [container, ['tiny']],
}

export const everyday: Bench = async ({ full, only = '', print, quick }) => {
  if (process.getuid?.() !== 0) return { rows: [], note: 'it needs root', impossible: true }
  const setup = join(import.meta.dirname, '../../node/setup.mjs')
  execFileSync(process.execPath, [setup, '--long'], { stdio: ['ignore', 2, 2] })
  useQemu10()
  const isChosen = (name: string): boolean => only.split(',').some((each) => name.startsWith(each))
  const folder = mkdtempSync(join(tmpdir(), 'godwit-everyday-'))
  const disks = new Disks(folder)
  const rows: Row[] = []
  const run = (part: Part, size: Size): Promise<Row[]> => Rig.run(part, disks, size, print)
  try {
    for (let left = full ? 3 : 1; left > 0; left--) {
      for (const [name, [part, sizes]] of Object.entries(PARTS))
        for (const size of sizes)
          if (isChosen(`${name} ${size}`) && (size === 'tiny' || !quick))
            rows.push(...(await run(part, size)))
      if (isChosen('tenfold') && !quick) rows.push(...(await tenfold(run)))
    }
  } finally {
    rmSync(folder, { recursive: true })
  }
  const note = `${full ? 'medians of three runs' : 'single runs'}; peers on loopback, guests under TCG; cpu_s is that of the whole machine until it is at rest, and after_s the time from the prompt until then`
  return {
    rows: [...Map.groupBy(rows, (each) => `${each.case} ${each.metric}`).values()].map(medianRow),
    note,
  }
}

const medianRow = (same: readonly Row[]): Row =>
  row({ ...(same[0] as Row), value: median(same.map(({ value }) => value ?? Number.NaN)) })
