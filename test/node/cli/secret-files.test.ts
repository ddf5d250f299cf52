/** A secret reaches only files that its owner alone can read, and no output that is meant for git. */
import {
  chmodSync,
  closeSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { readConfig } from '../../../node/base/config/config.ts'
import { hideSecretFiles, secretKeysIn } from '../../../node/cli/config-secrets.ts'
import { silentLog } from '../../../node/base/log.ts'
import { makePrivate } from '../../../node/cli/private-output.ts'
import { runCli } from '../../../node/cli/program.ts'
import { must } from '../../../protocols/outcome.ts'
import { writeForOwner } from '../../../storage/files/system/durable.ts'
import { fakeIo, refusing, served, type } from './support.ts'

const folder = mkdtempSync(join(tmpdir(), 'godwit-secrets-'))
const peer = await served()
test.after.always(async () => {
  await peer.end()
  rmSync(folder, { recursive: true, force: true })
})

const modeOf = (path: string): number => statSync(path).mode & 0o777

function readableByAll(name: string, text = ''): string {
  const path = join(folder, name)
  writeFileSync(path, text)
  chmodSync(path, 0o644)
  return path
}

for (const line of [
  'token create',
  'token create --role viewer -o json',
  'token create --role admin --mesh',
  'network join apps anna',
  'vm show web --user-data',
])
  test(`${line} makes the file of its output private before it prints`, async (t) => {
    const path = readableByAll(line)
    const descriptor = openSync(path, 'w')
    const modes: number[] = []
    const io = fakeIo({
      keepPrivate: () => void makePrivate(descriptor),
      out: () => void modes.push(modeOf(path)),
    })
    const { stderr } = await type(peer, line.split(' '), io)
    closeSync(descriptor)
    t.deepEqual([...new Set(modes)], [0o600], stderr)
  })

test('a new backup key makes the file of the messages private before it is printed', async (t) => {
  const backing = await served({
    'backup.open': { place: '/nas', via: 'crane', key: 'godwit-key-SECRET', isFresh: true },
    'backup.list': refusing({ code: 'USAGE', why: 'the test ends here' }),
  })
  t.teardown(() => backing.end())
  const seen: string[] = []
  const io = fakeIo({ keepPrivate: (stream) => void seen.push(stream), err: (text) => void seen.push(text) })
  await type(backing, ['backup', 'list', '/nas'], io)
  t.is(seen[seen.findIndex((text) => text.includes('godwit-key-SECRET')) - 1], 'err')
})

test('an export is private, also in place of a file that all could read', async (t) => {
  const path = readableByAll('disk.raw')
  await writeForOwner(path, (file) => file.writeFile('disk'))
  t.is(modeOf(path), 0o600)
})

test('a peer makes a configuration with a password private, and leaves another alone', async (t) => {
  for (const [text, mode] of [
    ['alerts: { mailServer: "smtp://ops:sesame@mail.example.org" }', 0o600],
    ['alerts: { slack: "https://hooks.slack.com/services/T/B/sesame" }', 0o600],
    ['mdns: false', 0o644],
  ] as const) {
    const config = readableByAll('config.yaml', text)
    hideSecretFiles(must(await readConfig({ config }, { HOME: folder })), silentLog)
    t.is(modeOf(config), mode, text)
  }
})

test('a URL is a secret if it has a login, a query or a token in its path', (t) => {
  for (const webhook of [
    'https://a:b@example.org',
    'https://example.org/?k=1',
    'https://example.org/hook/0123456789abcdef',
  ])
    t.deepEqual(secretKeysIn({ alerts: { webhook } }), ['alerts.webhook'])
  t.deepEqual(
    secretKeysIn({ alerts: { webhook: 'https://monitoring.example.org/alerts', mailServer: 'smtp://mail' } }),
    [],
  )
})

const COMPOSE = `name: blog
services:
  web:
    image: web
    env_file: web.env
    environment:
      - LOG=info
      - LICENCE=\${LICENCE}
      - FROM_SHELL
      - DB_PASSWORD=sesame1
      - "TLS_KEY=sesame2\\nmore"
    command: [serve, --db, 'postgres://web:sesame3@db/web']
    configs: [app]
configs:
  app: { content: 'password: sesame4' }
`

test('the import of a Compose file prints no password, and names a private file that has them', async (t) => {
  readableByAll('compose.yaml', COMPOSE)
  readableByAll('.env', 'LICENCE=sesame5')
  readableByAll('web.env', 'PLAIN=sesame6\nEMPTY=')
  const imported = async (...flags: string[]): Promise<string> => {
    const io = fakeIo({ cwd: folder, env: { FROM_SHELL: 'sesame7' } })
    t.is(await runCli(['import', 'compose.yaml', ...flags], io), 0, io.stderr)
    t.notRegex(io.stdout + io.stderr, /sesame/)
    return io.stdout
  }
  t.regex(await imported(), /TLS_KEY is left out/)
  const { container, userDataFile } = JSON.parse(await imported('-o', 'json')).item.documents[0] as {
    container: { env: object }
    userDataFile: string
  }
  t.deepEqual(container.env, { LOG: 'info' })
  t.is(modeOf(userDataFile), 0o600)
  t.is(readFileSync(join(folder, 'blog.secrets/.gitignore'), 'utf8'), '*\n')
  t.is(
    readFileSync(userDataFile, 'utf8'),
    'PLAIN=sesame6\nEMPTY=\nDB_PASSWORD=sesame1\nURL_PASSWORD=sesame3\nLICENCE=sesame5\nFROM_SHELL=sesame7\n',
  )
})
