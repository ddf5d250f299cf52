/** The manual as the Debian package installs it. drills/packages.test.ts looks into the package itself. */
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import test from 'ava'
import { copyManual, MANUAL_FOLDER } from '../../node/packaging/manual.ts'
import { PROJECT } from '../../node/packaging/project.ts'

/** Pages for developers link to the source, which is no part of the manual. */
const SOURCE = /^(protocols|storage|migration|node|simulator|test)\//

const pagesIn = (cwd: string): string[] => globSync(['*.md', 'docs/**/*.md'], { cwd }).sort()

test('the installed manual has every page, and the pictures and examples that they link to', (t) => {
  const root = mkdtempSync(join(tmpdir(), 'godwit-manual-'))
  t.teardown(() => rmSync(root, { recursive: true }))
  copyManual(root)
  const folder = join(root, MANUAL_FOLDER)
  t.deepEqual(pagesIn(folder), pagesIn(PROJECT))

  const targets = pagesIn(folder).flatMap((page) => {
    const text = readFileSync(join(folder, page), 'utf8').replaceAll(/```[\s\S]*?```/g, '')
    return [...text.matchAll(/\]\((?!https?:)([^)\s#]+)/g)].map(([, path = '']) => join(dirname(page), path))
  })
  t.true(targets.includes('docs/overview.svg'))
  t.deepEqual(
    targets.filter((path) => !SOURCE.test(path) && !existsSync(join(folder, path))),
    [],
  )
})
