/** Backups beside restic, which reads an export of the same disk, and single files beside guestfish. */
import { globSync } from 'node:fs'
import { join } from 'node:path'
import { type Peer, until } from '../../e2e/support.ts'
import { built } from '../../guest/server-image.ts'
import { type Part, type Rig, SLOW_MS } from './rig.ts'

const RESTIC = 'RESTIC_PASSWORD=x restic -q -r restic --cache-dir restic-cache'

async function resticBackup(rig: Rig, quay: Peer): Promise<number> {
  await rig.plain('rm -rf out')
  await rig.type(quay, 'vm export web @/out --format raw')
  await rig.plain('cat out/*.raw >/dev/null')
  await rig.rest()
  return rig.plain(`${RESTIC} backup out/*.raw`)
}

/** Ends the only host, and returns a blank one of the same site's name in a new mesh. */
async function blankHost(rig: Rig, quay: Peer): Promise<{ solo: Peer; key: string }> {
  await rig.type(quay, 'vm stop web --kill')
  await rig.mesh.end(quay, 'SIGTERM')
  const [solo] = await rig.form(['harbour/solo'])
  return { solo, key: globSync(join(rig.mesh.folder, 'config/godwit/owner-*.key'))[0] ?? '' }
}

const goalOf = (must: number, aim: number) => ({ over_plain: { must, aim } })

export const backups: Part = async (rig) => {
  const [quay] = await rig.form(['harbour/quay'])
  await rig.usedVm(quay)
  await rig.plain(`${RESTIC} init`)
  // Godwit goes first, because the export for restic would store the guest's changes for it.
  for (const [name, must, aim] of [
    ['first backup', 0.8, 0.5],
    ['next backup', 0.6, 0.25],
  ] as const) {
    if (name === 'next backup') await rig.rewrite(quay)
    const seconds = await rig.timeLine(name, quay, 'vm backup web --to @/repo')
    rig.add(name, 'over_plain', seconds / (await resticBackup(rig, quay)), { goals: goalOf(must, aim) })
  }
  await rig.timeLine('backup verify', quay, 'backup verify @/repo', {
    plain: await rig.plain(`${RESTIC} check --read-data`),
  })
  await rig.timeLine('backup prune', quay, 'backup prune @/repo --keep 1s --yes', {
    plain: await rig.plain(`${RESTIC} forget --keep-last 1 --prune`),
  })
  const { key, solo } = await blankHost(rig, quay)
  await rig.timeLine('backup restore', solo, `backup restore @/repo web --key-file ${key} --yes`, {
    plain: await rig.plain(`rm -r out; ${RESTIC} restore latest --target out; sync out/out/*`),
    goals: goalOf(1, 0.5),
  })
}

export const site: Part = async (rig) => {
  const [quay] = await rig.form(['harbour/quay'])
  await rig.usedVm(quay)
  await rig.timeLine('site protect', quay, 'site protect --backup @/repo')
  const isSaved = async () => /\bweb\b/.test((await rig.type(quay, 'backup list @/repo')).out)
  await until('the first backup', isSaved, SLOW_MS)
  const { key, solo } = await blankHost(rig, quay)
  await rig.timeLine('site restore', solo, `site restore @/repo --key-file ${key} --yes`)
}

export const files: Part = async (rig) => {
  process.env['PATH'] = `${await built('guestfish', 'd')}:${process.env['PATH']}`
  const [quay] = await rig.form(['harbour/quay'])
  await rig.usedVm(quay)
  await rig.type(quay, 'vm snapshot create web a')
  await rig.rest()
  const plain = await rig.plain(
    `LIBGUESTFS_BACKEND_SETTINGS=force_tcg guestfish --ro --format=raw -a ${rig.source} -m /dev/sda2 ls /etc`,
  )
  const line = 'vm files web ls /etc --point a --filesystem /dev/sda2'
  await rig.timeLine('vm files, first', quay, line, { plain })
  await rig.timeLine('vm files, second', quay, line, { plain, goals: { command_s: { must: 2, aim: 0.5 } } })
}
