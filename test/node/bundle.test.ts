/** The launcher, the bundler and the reader of bundles, in a checkout whose program is a few lines. */
import { execFileSync, spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { PACKAGED } from '../../node/bundle.js'
import { folderOf } from '../storage/folder.ts'

const PROJECT = join(import.meta.dirname, '../..')
const COPIED = [
  'package.json',
  'node/godwit.js',
  'node/bundle.js',
  'node/packaging/bundler.ts',
  'node/packaging/project.ts',
  'node/packaging/pages.ts',
  'node/endpoints/status',
  'node/base/phrases.ts',
  'protocols/wording/amounts.ts',
  'protocols/wording/shell-quoting.ts',
  'node/packaging/console.ts',
]
const COMMON_JS = 'yaml'
const BUNDLE = 'node_modules/.cache/godwit.bundle'

const MAIN = `
  const { rmSync } = process.getBuiltinModule('fs')
  if (process.argv.includes('upgraded')) rmSync('${BUNDLE}')
  const { parse } = await import(${JSON.stringify(COMMON_JS)})
  const text = parse((await import('./later.ts')).text)
  if (process.argv.includes('page')) {
    const { pageHtml } = await import('./endpoints/status/page-html.ts')
    if (!pageHtml().includes('edited {}')) process.exit(1)
  }
  const isBundled = /bundle.[0-9]+.js/.test(new Error().stack)
  console.log(JSON.stringify({ text, isBundled, file: import.meta.filename, arenas: process.env.MALLOC_ARENA_MAX }))`

test('the bundle runs while it is that of the sources, and only a peer makes it', async (t) => {
  const root = await folderOf(t)
  for (const file of COPIED) cpSync(join(PROJECT, file), join(root, file), { recursive: true })
  mkdirSync(join(root, 'node_modules'))
  for (const path of ['node_modules/esbuild', `node_modules/${COMMON_JS}`])
    symlinkSync(join(PROJECT, path), join(root, path))
  const file = join(root, 'node/main.ts')
  writeFileSync(file, MAIN)
  const edit = (text: string): void =>
    writeFileSync(join(root, 'node/later.ts'), `export const [text] = /${text}/.exec('${text}')`)
  const run = (word: string): unknown =>
    JSON.parse(
      execFileSync(process.execPath, ['node/godwit.js', word], { cwd: root, env: {}, encoding: 'utf8' }),
    )

  edit('one…')
  t.deepEqual(run('up'), { text: 'one…', isBundled: true, file })
  edit('two…')
  t.deepEqual(run('status'), { text: 'two…', isBundled: false, file })
  t.like(run('up'), { text: 'two…', isBundled: true })
  writeFileSync(join(root, 'node/endpoints/status/page/page.css'), 'edited {}')
  t.like(run('status'), { isBundled: false })
  run('up')
  t.like(run('page'), { isBundled: true })
  truncateSync(join(root, BUNDLE), 10)
  t.like(run('up'), { text: 'two…', isBundled: true })
  t.like(run('upgraded'), { text: 'two…', isBundled: true })
})

test('a bundle lacks the tables of packages that Godwit never reads', async (t) => {
  const root = await folderOf(t)
  mkdirSync(join(root, 'node'))
  symlinkSync(join(PROJECT, 'node_modules'), join(root, 'node_modules'))
  writeFileSync(join(root, 'node/main.js'), `export * from 'zod'; export * from '@libp2p/kad-dht'`)
  execFileSync(process.execPath, ['node/packaging/bundler.ts', root], { cwd: PROJECT })
  const bundle = readFileSync(join(root, PACKAGED), 'utf8')
  t.true(bundle.includes('ZodError') && bundle.includes('RoutingTableRefresh'))
  for (const [table, sample] of [
    ['zod/v4/locales/de.js', 'Eingabe'],
    ['@libp2p/kad-dht/dist/src/routing-table/generated-prefix-list.js', '179931'],
  ] as const) {
    t.true(readFileSync(join(root, 'node_modules', table), 'utf8').includes(sample), table)
    t.false(bundle.includes(sample), table)
  }
})

test('the status page is built from its sources without a warning, and later warnings are printed', (t) => {
  const script = `
    const { pageHtml } = await import('./node/endpoints/status/page-html.ts')
    pageHtml()
    process.emitWarning('later')`
  const { stderr } = spawnSync(process.execPath, ['-e', script], { cwd: PROJECT, env: {}, encoding: 'utf8' })
  t.deepEqual(stderr.match(/\w*Warning: .*/g), ['Warning: later'])
})
