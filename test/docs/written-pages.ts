/** The pages that `npm run docs` does not print, and the files of their situations. Paths are relative to the checkout. */
import { existsSync, globSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { parseSituation, type Situation } from './situation.ts'

export const ROOT = join(import.meta.dirname, '../..')
export const read = (path: string): string => readFileSync(resolve(ROOT, path), 'utf8')

export const PAGES = globSync(['*.md', 'docs/**/*.md'], { cwd: ROOT })
  .filter((page) => !read(page).startsWith('<!-- Printed from'))
  .sort()

/** The name of docs/guides/vms.md is `vms`, and that of docs/reference/rules/vms.md is `rules-vms`. */
export const nameOf = (page: string): string =>
  page.replaceAll(/^docs\/\w+\/|\.md$/g, '').replaceAll('/', '-')

export const situationFile = (page: string): string => `test/docs/situations/${nameOf(page)}.yaml`

export function situationOf(page: string): Situation {
  const file = situationFile(page)
  return parseSituation(existsSync(join(ROOT, file)) ? read(file) : '')
}
