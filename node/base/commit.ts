/** The commit from which this copy of Godwit was made, for reports that somebody may want to repeat. */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import about from '../../package.json' with { type: 'json' }

/** @returns '' in sources without their history, and on a host without git. */
export function commit(): string {
  // Packages have it in a file (packaging/application.ts).
  if ('commit' in about) return String(about.commit)
  const root = join(import.meta.dirname, '../..')
  // Otherwise git would tell the commit of a repository around these sources.
  if (!existsSync(join(root, '.git'))) return ''
  const git = spawnSync('git', ['describe', '--always', '--dirty'], { cwd: root, encoding: 'utf8' })
  return git.status === 0 ? git.stdout.trim() : ''
}
