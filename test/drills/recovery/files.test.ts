/** Applies files and a fleet at a follower of real peers: with a limited site, and a site that is down. */
import { cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { GroupView } from '../../../node/rpc/views.ts'
import { FEATURE_LEVEL } from '../../../protocols/features.ts'
import { importGuest } from '../../e2e/guests.ts'
import { Mesh, type Peer, until } from '../../e2e/support.ts'

const COMMANDS = [
  'diff -f mesh',
  'apply -f mesh',
  'schema > mesh/godwit.schema.json',
  'token create --site hill --limited',
  'diff -f shops',
  'apply -f shops --wait',
  'fleet status till',
  'vm create trial --template shops/till.yaml --param till=9999',
  'fleet list',
  'fleet status till --wait',
  'fleet sites --filter state!=current -o csv',
  'fleet history till',
  'fleet show till --site hill',
  'fleet resume till --site hill',
]
const HOST = { driver: 'tcg', memoryMiB: 4_096 } as const

function open(t: ExecutionContext) {
  t.timeout(900_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(mesh.folder, path)), { recursive: true })
    writeFileSync(join(mesh.folder, path), text)
  }
  const type = async (peer: Peer, line: string, exit = 0): Promise<string> => {
    const [command = '', file] = line.split(' > ')
    const words = command.replace(/(-f|--template) /, `$1 ${mesh.folder}/`).split(' ')
    const { code, err, out } = await mesh.godwit(peer, words, { limitMs: 300_000 })
    if (file === undefined) t.log(`$ godwit ${line}\n${err}${out}`)
    else write(file, out)
    t.is(code, exit)
    return out + err
  }
  return { mesh, type, write }
}

test.serial('files are applied at a follower, also to a site that is limited or down', async (t) => {
  const { mesh, type, write } = open(t)
  const quay = await mesh.peer('quay', 'harbour', HOST)
  const heron = await mesh.peer('heron', 'harbour', HOST)
  const mast = await mesh.peer('mast', 'hill', HOST)
  await mesh.form(quay, heron, mast)
  await importGuest(mesh, quay, 'debian-12')
  for (const peer of [heron, mast])
    await until('the features of this version', async () =>
      (await mesh.ask<GroupView[]>(peer, 'raft.list')).every(({ level }) => level === FEATURE_LEVEL),
    )
  await type(heron, 'site limit hill --yes')
  cpSync(join(import.meta.dirname, '../../fixtures/applied'), mesh.folder, { recursive: true })
  for (const command of COMMANDS) await type(heron, command)
  await type(heron, 'site grant hill --trusted')
  await until('its rights', async () => (await mesh.try(mast, 'vm.show', { name: 'harbour/wiki' })).ok)
  for (const folder of ['mesh', 'shops']) await type(mast, `diff -f ${folder} --detailed-exitcode`)
  await type(mast, 'vm set hill/till --cpus 2')
  t.regex(await type(heron, 'diff -f shops --detailed-exitcode', 20), /drift at hill: cpus is 2/)

  await mesh.end(mast, 'SIGTERM')
  write(
    'shops/more.yaml',
    'policy: harbour\neven: true\n---\nvm: db\nsite: hill\nmemory: 32\ndisks: [{ image: debian-12 }]',
  )
  t.regex(await type(heron, 'apply -f shops --yes', 7), /policy harbour: updated.*vm hill\/db: unreachable/s)
  await mesh.up(mast)
  await until('its leader', async () =>
    (await mesh.ask<GroupView[]>(mast, 'raft.list')).every(({ leader }) => leader !== ''),
  )
  t.regex(await type(mast, 'apply -f shops'), /1 created/)
  t.regex(await type(heron, 'apply -f shops'), /3 unchanged/)
})
