/**
 * What a host does not use is not loaded. If this test fails, load the new code with `import()` where it is first needed. Raise a budget
 * only for code that every host needs. The bundle is split at the same `import()`s as the sources that run here.
 */
import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { readNames } from '../../node/endpoints/control/names-file.ts'
import { Mesh, must, type Peer, until } from './support.ts'

type Budget = {
  /** The size of the imported files, of Godwit and of its packages. */
  readonly kiB: { readonly own: number; readonly packages: number }
  readonly forbidden: readonly RegExp[]
}

const IDLE_PEER: Budget = {
  kiB: { own: 7_470, packages: 5_830 },
  forbidden: [
    /^node\/features\/[^/]+\/feature\.ts/,
    /^node\/(console|packaging)\//,
    /^(simulator|test)\//,
    /^node_modules\/(@hono|@opentelemetry|aws4|hono|hypercore|nodemailer|prom-client|webtorrent|ws)\//,
  ],
}

const VM_LIST: Budget = {
  kiB: { own: 1_240, packages: 200 },
  forbidden: [
    ...IDLE_PEER.forbidden,
    /^node\/(parts|state)\//,
    /^node_modules\/(@libp2p|level|libp2p|pino|yaml|zod)\//,
  ],
}

/** A budget that is further above the real size would let that much grow unnoticed. */
const SLACK_MAX = 1.04

const ROOT = new URL('../../', import.meta.url).href
const LAUNCHER = join(import.meta.dirname, 'module-log.mjs')

const mesh = new Mesh()
const logOf = (name: string): string => join(mesh.folder, `${name}.modules`)
const logged = (name: string): Pick<Peer, 'launcher' | 'prefix'> => ({
  launcher: LAUNCHER,
  prefix: ['env', `MODULE_LOG=${logOf(name)}`],
})
let crane: Peer

test.before('a peer runs', async () => {
  crane = await mesh.peer('crane', 'harbour')
  must(await mesh.godwit(crane, ['init', '--site', 'harbour']))
  // A request for its status would load the features that report problems.
  mesh.launch({ ...crane, ...logged('peer') })
  await until('the peer to be ready', () => readNames(crane.folder)?.peer.length === 1)
})
test.after.always(() => mesh.close())

test.serial('an idle peer loads only what it uses, also once its journal is written', async (t) => {
  must(await mesh.godwit(crane, ['events']))
  check(t, logOf('peer'), IDLE_PEER)
})

test.serial('vm list loads only what it uses', async (t) => {
  const socket = join(crane.folder, 'control.sock')
  must(await mesh.godwit({ ...crane, ...logged('list') }, ['vm', 'list', '--socket', socket]))
  check(t, logOf('list'), VM_LIST)
})

function check(t: ExecutionContext, log: string, { forbidden, kiB }: Budget): void {
  const lines = readFileSync(log, 'utf8').trim().split('\n')
  const imports = lines.filter((line) => line.startsWith(ROOT)).map((line) => line.replaceAll(ROOT, ''))
  t.deepEqual(
    imports.filter(
      (line) => !line.includes(' node_modules/') && forbidden.some((pattern) => pattern.test(line)),
    ),
    [],
    'each line names a forbidden module, and the module that imports it',
  )
  const loaded = { own: 0, packages: 0 }
  for (const file of new Set(imports.map((line) => line.split(' ')[0] ?? '')))
    loaded[file.startsWith('node_modules/') ? 'packages' : 'own'] +=
      statSync(new URL(file, ROOT)).size / 1_024
  for (const part of ['own', 'packages'] as const) {
    const sizes = `${part}: ${Math.ceil(loaded[part])} KiB are loaded, and the budget is ${kiB[part]} KiB`
    t.log(sizes)
    t.true(loaded[part] <= kiB[part], sizes)
    t.true(kiB[part] <= loaded[part] * SLACK_MAX, `${sizes}; lower the budget`)
  }
}
