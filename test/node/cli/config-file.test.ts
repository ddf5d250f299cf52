/** `init` and `join` keep their options where `up` finds them, and never change a file of the operator. */
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { keepOptions } from '../../../node/cli/config-file.ts'
import { readConfig } from '../../../node/base/config/config.ts'
import type { Flags } from '../../../node/base/config/config-keys.ts'
import { valueOf } from '../../migration/gateway/support.ts'

const folder = mkdtempSync(join(tmpdir(), 'godwit-options-'))
test.after.always(() => rmSync(folder, { recursive: true, force: true }))

const env = { HOME: folder, XDG_CONFIG_HOME: folder }
const typed: Flags = {
  name: 'quay',
  listen: ['/ip4/192.0.2.7/tcp/4710'],
  http: 'off',
  'memory-mib': '2048',
  mdns: false,
  label: ['rack=a1', 'zone=010'],
  bwlimit: '20Mbit',
  'store-key-file': ['~/chunks.key'],
  'time-zone': 'Europe/Berlin',
}
const NO_FILE = { config: '/dev/null' }

test('what was typed is in force without the flags, and the name is not in the file', async (t) => {
  const usual = join(folder, 'new/godwit/config.yaml')
  const first = valueOf(await readConfig({ ...NO_FILE, ...typed }, { ...env, GODWIT_STORE_LEVEL: '9' }))
  t.deepEqual(await keepOptions({ ...first, file: undefined }, typed, env, usual), { written: usual })
  t.is(statSync(usual).mode & 0o777, 0o600)
  const next = valueOf(await readConfig({ config: usual }, env))
  t.deepEqual({ ...next.config, name: 'quay' }, first.config)
  t.is(next.origins['store.level'], `file ${usual}`)
  t.is(next.origins.name, 'default')
})

test('an existing file is not changed, and what it lacks is named', async (t) => {
  const file = join(folder, 'own.yaml')
  writeFileSync(file, 'mdns: true\n')
  const read = valueOf(await readConfig({ config: file, http: 'off' }, env))
  t.deepEqual(await keepOptions(read, {}, env, join(folder, 'other.yaml')), {
    file,
    lacks: 'http:\n  listen: off\n',
  })
  t.is(readFileSync(file, 'utf8'), 'mdns: true\n')
  t.deepEqual(await keepOptions({ file, typed: new Map() }, {}, env), {})
})

test('a peer with a data folder of its own leaves no file for others', async (t) => {
  const usual = join(folder, 'none.yaml')
  const nothing = { file: undefined, typed: new Map() }
  t.deepEqual(await keepOptions(nothing, { 'data-dir': '/srv/x' }, env, usual), {})
  t.deepEqual(await keepOptions(nothing, {}, { ...env, GODWIT_DATA_DIR: '/srv/x' }, usual), {})
  t.false(existsSync(usual))
})
