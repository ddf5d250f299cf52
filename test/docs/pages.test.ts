/** What pages written by hand point at is there: files, headings, and the tests that hold a promise. */
import { existsSync, globSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test from 'ava'
import { GLOBAL_OPTIONS, LIST_OPTIONS } from '../../node/cli/command.ts'
import { COMMANDS } from '../../node/cli/commands.ts'
import { isRequest } from './page-output.ts'
import { argumentsOn, commandsOf } from './page-steps.ts'
import { misfits } from './situation.ts'
import { PAGES, read, ROOT, situationFile, situationOf } from './written-pages.ts'

const pages = globSync(['*.md', 'docs/**/*.md'], { cwd: ROOT }).sort()

/** As GitHub makes them. */
const anchorsOf = (text: string): string[] =>
  [...text.matchAll(/^#{1,6} (.+)$/gm)].map(([, heading = '']) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N}\s_-]/gu, '')
      .trim()
      .replaceAll(' ', '-'),
  )

for (const page of pages) test(`links of ${page} lead somewhere`, (t) => t.deepEqual(faultsOf(page), []))

function faultsOf(page: string): string[] {
  const text = read(page).replaceAll(/```[\s\S]*?```/g, '')
  return [...text.matchAll(/\]\(([^)\s]+)\)/g)].flatMap(([, target = '']) => {
    if (/^https?:/.test(target)) return []
    const [path = '', anchor] = target.split('#')
    const file = path === '' ? page : join(dirname(page), path)
    if (!existsSync(join(ROOT, file))) return [`${target}: no such file`]
    const missing = anchor !== undefined && !anchorsOf(read(file)).includes(anchor)
    return missing ? [`${target}: no such heading`] : []
  })
}

test('every page is linked from the readme, or from a page that is', (t) => {
  const reached = new Set<string>()
  const visit = (page: string): void => {
    if (reached.has(page) || !page.endsWith('.md')) return
    reached.add(page)
    for (const [, target = ''] of read(page).matchAll(/\]\(([^)\s#]+)/g)) {
      const at = join(dirname(page), target)
      const index = existsSync(join(ROOT, at, 'README.md')) ? join(at, 'README.md') : at
      if (existsSync(join(ROOT, index))) visit(index)
    }
  }
  visit('README.md')
  t.deepEqual(
    pages.filter((page) => !reached.has(page)),
    [],
  )
})

test('every page that a message or a comment of the source names exists', (t) => {
  const sources = globSync('{protocols,storage,migration,node,simulator}/**/*.ts', { cwd: ROOT })
  const named = new Set(sources.flatMap((file) => read(file).match(/\bdocs\/[\w/-]+\.md/g) ?? []))
  t.true(named.size > 10)
  t.deepEqual(
    [...named].filter((page) => !pages.includes(page)),
    [],
  )
})

test('every promise links to its tests', (t) => {
  const promises = read('docs/internals/specification.md')
    .split('\n')
    .filter((row) => /^\| (?!promise )/.test(row))
  t.true(promises.length > 50)
  for (const row of promises) t.regex(row, /\]\(\.\.\/\.\.\/test\/[^)]+\.ts\)/)
})

test('files and folders that architecture.md names exist', (t) => {
  const text = read('docs/internals/architecture.md')
  const named = [...text.matchAll(/`((?:protocols|storage|migration|node|simulator|test)\/[\w./-]*)`/g)]
  t.true(named.length > 30)
  for (const [, path = ''] of named) t.true(existsSync(join(ROOT, path)), `${path}: no such file`)
})

test('every godwit command of the hand-written pages exists, with the options that it is given', (t) => {
  const commands = PAGES.map(read).flatMap(argumentsOn)
  t.true(commands.length > 50)
  for (const typed of commands) {
    const command = COMMANDS.filter(({ name }) => `${typed} `.startsWith(`${name} `))
      .toSorted((a, b) => b.name.length - a.name.length)
      .at(0)
    if (command === undefined) t.fail(`no command: godwit ${typed}`)
    const flags = [
      ...(command?.options ?? []),
      ...GLOBAL_OPTIONS,
      ...(command?.lists === true ? LIST_OPTIONS : []),
    ]
    const known = ['--help', ...flags.flatMap((row) => row.flags.match(/--?[a-z-]+/g) ?? [])]
    // What follows `--` is another program's.
    for (const flag of typed.replace(/ -- .*/, '').match(/(?<= )--?[a-z][a-z-]*/g) ?? [])
      t.true(known.includes(flag), `godwit ${typed}: ${flag}`)
  }
})

test('every situation has a page, and names only commands of that page', (t) => {
  for (const file of globSync('test/docs/situations/*.yaml', { cwd: ROOT }))
    t.true(PAGES.map(situationFile).includes(file), `${file} has no page`)
  for (const page of PAGES)
    t.notThrows(() => t.deepEqual(misfits(situationOf(page), commandsOf(read(page))), [], page), page)
})

test('no page waits for its output to be recorded', (t) => {
  const waiting = PAGES.filter((page) => commandsOf(read(page)).some(({ output }) => isRequest(output)))
  t.deepEqual(waiting, [], 'npm run docs:type -- --record PAGE')
})

test('the guides have at most 40,000 words', (t) => {
  const guides = pages.filter((page) => page.startsWith('docs/guides/'))
  const words = guides.flatMap((page) => read(page).match(/\S+/g) ?? []).length
  t.true(words <= 40_000, `they have ${words}: move rules for rare cases to docs/reference/rules/`)
})
