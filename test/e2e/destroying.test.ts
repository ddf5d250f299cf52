/**
 * The commands that destroy something and need files, an editor, a second mesh or a stopped peer: none acts in a script
 * without --yes, or on a guessed name. test/node/cli/destroying.test.ts walks the others on simulated peers.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { VmView } from '../../node/rpc/views.ts'
import { ON_REAL_MACHINES } from './destroying-commands.ts'
import { Mesh, must, type Peer, until } from './support.ts'

const mesh = new Mesh()
const file = (name: string): string => join(mesh.folder, name)
const untyped = new Set(ON_REAL_MACHINES)
let quay: Peer
let mast: Peer

/** The editor removes the rule of protection, which is the last key of the spec that has lines below it. */
const env = () => ({
  XDG_CONFIG_HOME: file('home'),
  VISUAL: "sed -i '/^protect:/,/^[a-z]/{/^protect:\\|^ /d}'",
})
const type = (line: string, peer = quay, input = '') =>
  mesh.godwit(peer, line.split(' '), { env: env(), input })
const run = async (line: string, peer = quay): Promise<string> => must(await type(line, peer)).out

/** Types a command, and expects that it asks for --yes and leaves what `look` returns as it was. */
async function needsYes(
  t: ExecutionContext,
  command: string,
  rest: string,
  look: () => unknown,
  peer = quay,
) {
  const before = await look()
  const { code, err } = await type(`${command} ${rest}`.trim(), peer)
  t.regex(err, /needs --yes when it is not typed on a terminal/, command)
  t.is(code, 2, command)
  t.deepEqual(await look(), before, command)
  untyped.delete(command)
}

test.before(async () => {
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', operators: true })
  mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  const attic = await mesh.peer('attic', 'home', { driver: 'tcg', operators: true })
  await Promise.all([mesh.form(quay, mast), mesh.form(attic)])
  for (const [login, peer] of [
    ['lab', attic],
    ['shops', quay],
  ] as const) {
    const token = await run('token create --role admin --mesh', peer)
    await until('the login', async () => (await type(`login ${login}`, peer, token)).code === 0)
  }
  writeFileSync(file('disk.raw'), Buffer.alloc(1024 ** 2, 1))
  for (const [name, peer] of [
    ['near', quay],
    ['far', mast],
  ] as const) {
    await run(`image import ${name} ${file('disk.raw')}`, peer)
    await run(`vm create ${name} --image ${name} --memory 32MiB --no-start`, peer)
    await run(`vm protect ${name} --every 1d`, peer)
  }
  await until('the report of hill', async () => (await mesh.ask<VmView[]>(quay, 'vm.list')).length === 2)
})
test.after.always(() => mesh.close())

test.serial('an edit and a transfer need --yes, and the site of a VM elsewhere', async (t) => {
  const specs = () =>
    Promise.all(
      ['near', 'hill/far'].map(
        async (name) => (await mesh.ask<{ spec: object }>(quay, 'vm.show', { name })).spec,
      ),
    )
  await needsYes(t, 'vm edit', 'near', specs)
  await needsYes(t, 'vm transfer', 'near --to lab', specs)
  const before = await specs()
  const { id } = (await mesh.ask<{ vm: VmView }>(quay, 'vm.show', { name: 'near' })).vm
  for (const line of ['vm edit VM --yes', 'vm transfer VM --to lab --yes']) {
    const foreign = await type(line.replace('VM', 'far'))
    t.is(foreign.code, 8, line)
    t.true(foreign.err.includes(line.replace('VM', 'hill/far')), foreign.err)
    t.regex((await type(line.replace('VM', id.slice(-8)))).err, /takes an id only whole/, line)
  }
  t.deepEqual(await specs(), before)
})

test.serial('no file, login or key is replaced without --yes', async (t) => {
  writeFileSync(file('taken'), 'mine')
  await needsYes(t, 'image export', `near ${file('taken')}`, () => readFileSync(file('taken'), 'utf8'))
  await needsYes(t, 'logout', 'lab', async () => (await type('--mesh lab vm list')).code)

  await run(`recovery-key create ${file('first.key')}`)
  await run(`signer create ${file('other.key')}`)
  const keys = async () => [await mesh.ask(quay, 'recovery-key.show'), existsSync(file('second.key'))]
  await needsYes(t, 'recovery-key create', file('second.key'), keys)
  await needsYes(t, 'recovery-key set', file('other.key.pub'), keys)
  await needsYes(t, 'recovery-key revoke', '', keys)
})

test.serial('a driver check starts no workload that exists without --yes', async (t) => {
  const program = `#!/bin/sh
case $1 in
  describe) echo '{"protocol":1,"can":[]}' ;;
  inspect) sed 's/.*"id":\\("[^"]*"\\).*/{"workloads":[{"id":\\1,"state":"stopped"}]}/' ;;
  *) touch "$0.ordered" ;;
esac
`
  writeFileSync(file('program'), program, { mode: 0o755 })
  await needsYes(t, 'driver check', file('program'), () => existsSync(file('program.ordered')))
})

test.serial('no log is given up without --yes', async (t) => {
  await run(`raft snapshot save ${file('mesh.snap')} --group mesh`)
  await mesh.end(quay, 'SIGTERM')
  // The number of the next generation stays until a recovery, and its suffix is random.
  const plan = async () => (await run('raft recover --group mesh --dry-run')).replace(/-[0-9a-f]{4}\n/, '')
  await needsYes(t, 'raft snapshot restore', file('mesh.snap'), plan)
  await needsYes(t, 'raft recover', '--group mesh', plan)
  await needsYes(t, 'peer replace', '', plan)

  const successor = await mesh.peer('successor', 'harbour')
  const isPrepared = () => existsSync(successor.folder)
  await needsYes(t, 'recover', `--site harbour --key ${file('first.key')}`, isPrepared, successor)
  t.deepEqual([...untyped], [])
})
