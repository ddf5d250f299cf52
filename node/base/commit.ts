/** The commit from which this copy of Godwit was made, for reports that somebody may want to repeat. */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { closingOthers } from '../../protocols/descriptors.ts'
import about from '../../package.json' with { type: 'json' }

/** Returns the commit's id, or an empty string if the sources have no git history or the host has no git. */
export function commit(): string {
  // A packaged build has the commit in a file (packaging/application.ts).
  if ('commit' in about) return String(about.commit)
  const root = join(import.meta.dirname, '../..')
  // Without this check, git would report the commit of any repository that encloses these sources.
  if (!existsSync(join(root, '.git'))) return ''
  const git = spawnSync(
    ...closingOthers('git', ['describe', '--always', '--dirty'], { cwd: root, encoding: 'utf8' }),
  )
  return git.status === 0 ? git.stdout.trim() : ''
}
