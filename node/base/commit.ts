/** The commit from which this copy of Godwit was made, for reports that somebody may want to repeat. */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import about from '../../package.json' with { type: 'json' }

/** @returns '' where nobody knows: in sources without their history. */
export function commit(): string {
  // Packages have it in a file (packaging/application.ts).
  if ('commit' in about) return String(about.commit)
  const root = join(import.meta.dirname, '../..')
  // Otherwise git would tell the commit of a repository around these sources.
  if (!existsSync(join(root, '.git'))) return ''
  try {
    const args = ['describe', '--always', '--dirty']
    return execFileSync('git', args, {
      cwd: root,
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore'],
    }).trim()
  } catch {
    return ''
  }
}
