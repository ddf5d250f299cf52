/**
 * A released version of Godwit beside this one: its files from this repository's history, its packages from its own lock file.
 * It is installed once, in a temporary folder of this user: Node strips no types below node_modules.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, globSync, mkdirSync, renameSync, rmSync } from 'node:fs'
import { tmpdir, userInfo } from 'node:os'
import { join } from 'node:path'

/** The commits that count as releases. */
export const FIRST = 'f0b43af'
export const SECOND = '04a358a3'
export const THIRD = '044629c0'
/** Release 0.2.0. */
export const FOURTH = '798a7055'
/** Release 0.3.0. */
export const FIFTH = '18e24806'
export const RELEASES = [FIRST, SECOND, THIRD, FOURTH, FIFTH] as const

const ROOT = join(import.meta.dirname, '../..')
/** Hundreds of packages over a slow line. */
const INSTALL_MS = 600_000

/** The folder of that version's checkout. @throws Error when the history does not reach that far, or npm fails. */
export function released(commit: string): string {
  const folder = join(tmpdir(), `godwit-released-${userInfo().uid}`, commit)
  if (existsSync(folder)) return folder
  // Test files run at the same time: each installs into a folder of its own, and the first to finish is used by all.
  const own = `${folder}-${process.pid}`
  const archive = `${own}.tar`
  mkdirSync(own, { recursive: true, mode: 0o700 })
  execFileSync('git', ['archive', '--output', archive, commit], { cwd: ROOT })
  execFileSync('tar', ['-xf', archive, '-C', own])
  rmSync(archive)
  // Later releases list all their packages as those of development.
  const dev = commit === FIRST ? '--omit=dev' : '--include=dev'
  const npm = ['ci', '--include=optional', dev, '--no-audit', '--no-fund', '--loglevel=error']
  execFileSync('npm', npm, { cwd: own, timeout: INSTALL_MS, stdio: ['ignore', 'ignore', 'inherit'] })
  if (existsSync(folder)) rmSync(own, { recursive: true, force: true })
  else renameSync(own, folder)
  return folder
}

/** Builds that version's Debian package with its own scripts, unless an earlier test has. @returns The file. */
export function debianPackageOf(commit: string): string {
  const cwd = released(commit)
  const built = (): string | undefined => globSync(join(cwd, 'dist/godwit_*_amd64.deb'))[0]
  if (built() === undefined)
    execFileSync(process.execPath, ['node/packaging/main.ts', '--quick', 'amd64'], {
      cwd,
      timeout: INSTALL_MS,
    })
  return built() as string
}

export const launcherOf = (commit: string): string => join(released(commit), 'node/godwit.js')

/** The file that `godwit raft snapshot save` of that release wrote in record-folders.ts. */
export const raftSnapshotOf = (commit: string, group: 'mesh' | 'site'): string =>
  join(ROOT, `test/fixtures/raft-snapshots/${commit}-${group}.snap`)
