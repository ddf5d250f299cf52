/** The program as a shell starts it: the launcher, what it finds, and how long that takes. */
import { execFile, spawn } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { namesFile } from '../../../node/endpoints/control/names-file.ts'

const LAUNCHER = join(import.meta.dirname, '../../../node/godwit.js')
const folder = mkdtempSync(join(tmpdir(), 'godwit-launcher-'))
test.after.always(() => rmSync(folder, { recursive: true, force: true }))

type Ended = { code: number | null; out: string; err: string }

function run(
  argv: readonly string[],
  options: { node?: string; env?: object; stdin?: string } = {},
): Promise<Ended> {
  const { env = {}, node = process.execPath, stdin = '' } = options
  return new Promise((resolve, reject) => {
    const child = spawn(node, [LAUNCHER, ...argv], {
      env: { PATH: process.env['PATH'], HOME: folder, GODWIT_DATA_DIR: folder, ...env },
    })
    const said = { out: '', err: '' }
    child.stdout.setEncoding('utf8').on('data', (text: string) => (said.out += text))
    child.stderr.setEncoding('utf8').on('data', (text: string) => (said.err += text))
    child.on('error', reject)
    child.on('close', (code) => resolve({ ...said, code }))
    child.stdin.end(stdin)
  })
}

test("Node does not read a container's --env-file", async (t) => {
  const file = join(folder, 'app.env')
  writeFileSync(file, 'NODE_OPTIONS=--require /absent.js\n')
  const error = await new Promise((resolve) =>
    execFile(LAUNCHER, ['run', '--env-file', file, '--help'], resolve),
  )
  t.is(error, null)
})

test('version, and help for every command', async (t) => {
  const about = JSON.parse(readFileSync(join(import.meta.dirname, '../../../package.json'), 'utf8')) as {
    version: string
  }
  t.like(await run(['version']), {
    code: 0,
    out: `godwit ${about.version} (Node ${process.versions.node})\n`,
    err: '',
  })
  const { out } = await run(['help', '--json'])
  const tree = JSON.parse(out) as { commands: { name: string; examples: object[]; synopsis: string }[] }
  t.true(tree.commands.length > 30)
  for (const { examples, name, synopsis } of tree.commands) {
    t.true(examples.length > 0, name)
    t.true(synopsis.startsWith(`godwit ${name}`))
  }
  const help = await run(['vm', 'move', '--help'])
  t.is(help.code, 0)
  t.regex(
    help.out,
    /Usage: godwit vm move\|mv \[options\] <vm...>[\s\S]*Examples:\n[\s\S]* {2}godwit vm move web --to hill\n/,
  )
  t.regex((await run(['help', '--all'])).out, /Exit status:\n {4}0 {2}done[\s\S]*130 {2}interrupted/)
})

test('an older Node starts a newer one, and passes on its streams and exit status', async (t) => {
  const old = '/usr/bin/node'
  if (!existsSync(old)) return t.pass('no system Node here')
  const ended = await run(['version'], { node: old })
  t.is(ended.code, 0)
  t.regex(ended.out, /Node (24\.(1[2-9]|[2-9]\d)|2[6-9])/)
  t.is((await run(['status'], { node: old })).code, 6)
  return t.is((await run(['join', '--site', 'hill'], { node: old, stdin: '\n' })).code, 2)
})

test('join reads the token from standard input, a file or the environment', async (t) => {
  const file = join(folder, 'token')
  writeFileSync(file, 'not-a-token\n')
  const ways: [argv: string[], options: object][] = [
    [[], { stdin: 'not-a-token\n' }],
    [['--token-file', file], {}],
    [[], { env: { GODWIT_TOKEN: 'not-a-token' } }],
  ]
  for (const [argv, options] of ways) {
    const ended = await run(['join', '--site', 'hill', ...argv], options)
    t.is(ended.code, 3, ended.err)
    t.regex(ended.err, /the join token was refused: it is malformed/)
    t.notRegex(ended.err, /not-a-token/)
  }
})

test('an invalid configuration ends godwit up with 2', async (t) => {
  const config = join(folder, 'bad.yaml')
  writeFileSync(config, 'name: crane\nlistn: []\n')
  const ended = await run(['up', '--config', config])
  t.is(ended.code, 2)
  t.is(ended.err, `godwit: ${config}:2:1: listn: unknown key; did you mean listen?\n`)
  t.like(await run(['up', '--http', '80']), {
    code: 2,
    err: 'godwit: --http: must be address:port, or off\n',
  })
})

test('completion offers commands and current names, and nothing without them', async (t) => {
  const complete = async (...words: string[]): Promise<string[]> => {
    const { out } = await run(['complete', '--shell=zsh', '--', ...words])
    return out
      .split('\n')
      .flatMap((line) => (line.startsWith(':') || line === '' ? [] : [line.split('\t')[0] ?? '']))
  }
  t.true((await complete('vm', 'mo')).includes('move'))
  t.deepEqual(await complete('vm', 'show', ''), [])
  writeFileSync(
    namesFile(folder),
    JSON.stringify({ vm: ['web', 'hill/db'], site: ['hill'], peer: ['crane'], job: 1 }),
  )
  t.deepEqual(await complete('vm', 'show', ''), ['web', 'hill/db'])
  t.deepEqual(await complete('vm', 'move', 'web', '--to', ''), ['hill', 'crane', 'auto'])
  t.deepEqual(await complete('vm', 'move', 'web', '--mode', ''), ['auto', 'live', 'warm', 'cold'])
  t.true((await complete('vm', 'list', '--s')).includes('--sort-by'))
  t.is((await run(['complete', '--shell=zsh', '--', 'vm', 'create', '-f', ''])).out, ':files\n')
  const report = "process.on('exit',()=>console.error(process.threadCpuUsage().user/1000))"
  const { err: cpuMs } = await run(['complete', '--shell=zsh', '--', 'vm', 'show', ''], {
    env: { NODE_OPTIONS: `--import data:text/javascript,${report}` },
  })
  // The contract says 300 ms, for the bundle. CPU time does not depend on the tests beside this one.
  t.true(Number.parseFloat(cpuMs) < 1_200, cpuMs)
})

test('output reaches a slow reader whole, and a reader that has read enough is no failure', async (t) => {
  const shell = (command: string): Promise<{ out: string; err: string }> =>
    new Promise((resolve) => {
      const options = {
        env: { ...process.env, GODWIT: `${process.execPath} ${LAUNCHER}` },
        maxBuffer: 2 ** 24,
      }
      execFile('bash', ['-c', command], options, (_, out, err) => resolve({ out, err }))
    })
  // More than a pipe holds, and a reader that comes to the rest when all of it could be written.
  const { out } = await shell('$GODWIT help --json | { dd bs=1 count=1 2>/dev/null; cat; }')
  t.true(out.length > 65_536)
  t.is((JSON.parse(out) as { kind: string }).kind, 'command-tree')
  for (const command of ['help --json', 'sim --help']) {
    t.deepEqual(await shell(`$GODWIT ${command} | true; echo "\${PIPESTATUS[0]}"`), { out: '0\n', err: '' })
  }
  const full = await shell('$GODWIT help --json > /dev/full; echo $?')
  t.is(full.out, '1\n')
  t.regex(full.err, /^godwit: standard output: ENOSPC/)
})
