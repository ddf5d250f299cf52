/** `diff`, `apply` and `vm create --template`: the real command line, against one simulated mesh. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { silentLog } from '../../../../node/base/log.ts'
import { VERSION } from '../../../../node/base/version.ts'
import { runCli } from '../../../../node/cli/program.ts'
import { answer } from '../../../../node/endpoints/control/answer.ts'
import type { Peer } from '../../../../node/endpoints/control/peer.ts'
import { CONTROL_MAJOR } from '../../../../node/endpoints/control/protocol.ts'
import type { Answer } from '../../../../node/rpc/operations.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { ABILITIES } from '../../../pairs/simulated.ts'
import { longSerial } from '../../../tier.ts'
import { fakeIo } from '../../cli/support.ts'
import { Mesh } from '../../mesh.ts'

const mesh = new Mesh([1, 1], 1, 16)
mesh.equip(ABILITIES)
// Until the hosts have announced them.
mesh.run(30_000)
const cwd = mkdtempSync(join(tmpdir(), 'godwit-files-'))
test.after.always(() => rmSync(cwd, { recursive: true }))

function write(path: string, text: string): void {
  mkdirSync(dirname(join(cwd, path)), { recursive: true })
  writeFileSync(join(cwd, path), text)
}

const overSocket = <T>(value: T): T => JSON.parse(JSON.stringify(value)) as T

/** @returns All that it has printed. */
async function run(t: ExecutionContext, line: string, exit = 0, ...expected: RegExp[]): Promise<string> {
  const peer = { ask: (method, params, done) => done(mesh.answer('aa-1', method, params as object)) } as Peer
  const io = fakeIo({
    cwd,
    nowMs: () => mesh.world.nowMs,
    sleep: (ms) => Promise.resolve(mesh.run(ms)),
    connect: () =>
      ok({
        hello: { version: VERSION, protocol: CONTROL_MAJOR, peer: 'aa-1' },
        isClosed: () => false,
        close() {},
        async ask(method, params) {
          const outcome = await answer(peer, silentLog, method, overSocket(params))
          return overSocket(
            outcome.ok ? ok({ value: outcome.value, asOf: new Date(0).toISOString() }) : outcome,
          )
        },
      }),
  })
  const code = await runCli(line.split(' '), io)
  const printed = io.stdout + io.stderr
  t.is(code, exit, `${line}\n${printed}`)
  for (const each of expected) t.regex(printed, each)
  return printed
}

const OFFICE = `vm: web
site: bb
project: office
memory: 64
dependsOn: [db]
disks: [{ image: base }, { size: 2 }]
---
name: db
site: bb
disks: [{ image: base }]
nics: [{ kind: network, network: lan1 }]
cloudInit: { userData: "#cloud-config\\nhostname: db" }
---
network: lan1
subnet: 10.78.0.0/16
rules: [{ action: allow, to: db, port: 5432 }, { action: deny, to: db }]
---
project: office
quota: { cpus: 4 }
---
policy: bb
spare: yes
`

test.serial('a mistake names its place, and nothing changes', async (t) => {
  for (const [from, to, expected] of [
    ['memory', 'memroy', /all.yaml:4:1: memroy: unknown key; did you mean memory/],
    ['memory: 64', 'cpus: 5', /all.yaml:4:1: cpus: is more than the quota/],
    ['image: base', 'image: bass', /all.yaml:6:11: disks\[0\].image/],
    ['5432', '99999', /all.yaml:16:9: rules\[0\]: port 99999/],
    ['policy: bb', 'policy: bc', /all.yaml:21:1: policy: the mesh has no site bc; did you mean bb/],
    ['name: db', 'name: db\ndependsOn: [web]', /dependsOn: makes a circle/],
    ['name: db', 'name: web', /described at office\/all.yaml:1 already/],
  ] as const) {
    write('office/all.yaml', OFFICE.replace(from, to))
    await run(t, 'apply -f office', 2, expected)
  }
  write('office/all.yaml', OFFICE)
  await run(t, 'diff -f office --detailed-exitcode', 20, /4 to create, 1 to update/)
})

test.serial('documents are applied once, each after what it needs', async (t) => {
  await run(t, 'apply -f office', 0, /4 created/)
  await run(t, 'diff -f office --detailed-exitcode', 0, /^5 unchanged/)
  write(
    'office/all.yaml',
    OFFICE.replace('allow, to: db, port: 5432', 'deny, port: 53/udp').replace(
      'size: 2 }',
      'size: 3 }, { size: 1 }',
    ),
  )
  await run(t, 'apply -f office', 0, /2 updated/)
  await run(t, 'apply -f office', 0, /^5 unchanged/)
  write('office/all.yaml', OFFICE)
  await run(t, 'apply -f office --overwrite --prune', 2, /disks: web has a disk that is not listed/)
  write(
    'office/all.yaml',
    OFFICE.replace('hostname: db', 'hostname: x').replace('size: 2 }', 'size: 3 }, { size: 1 }'),
  )
  await run(t, 'apply -f office', 2, /cloudInit.userData: differs/)
})

test.serial('what was changed by hand stays, and moves the check index', async (t) => {
  const file = (more: string): void =>
    write('one.yaml', `vm: one\nsite: aa\ndisks: [{ image: base }]\n${more}`)
  file('memory: 64')
  await run(t, 'apply -f one.yaml')
  const index = /check index: (\d+)/.exec(await run(t, 'diff -f one.yaml'))?.[1]
  await run(t, 'vm set web --cpus 2')
  await run(t, `apply -f one.yaml --check-index ${index}`)
  await run(t, 'vm set one --memory 96')
  file('memory: 64\ncpus: 2')
  await run(t, `apply -f one.yaml --check-index ${index}`, 4)
  await run(t, 'apply -f one.yaml', 0, /cpus: 1 -> 2/, /drift: memoryMiB is 96/)
  file('memory: 128')
  await run(
    t,
    'apply -f one.yaml',
    7,
    /cpus: 2 -> 1/,
    /conflict: memoryMiB is 96, and stays; the files say 128/,
  )
  await run(t, 'apply -f one.yaml', 7, /conflict/, /1 unchanged/)
  await run(t, 'apply -f one.yaml --overwrite', 0, /96 -> 128/)
  await run(t, 'vm move one --to bb --mode cold')
  mesh.until(
    'the report of its new site',
    () => (
      mesh.run(1_000),
      mesh.value<Answer<'vm.show'>>('aa-1', 'vm.show', { name: 'one' }).vm.site === 'bb'
    ),
  )
  await run(t, 'apply -f one.yaml', 0, /drift: site is bb/, /1 unchanged/)
})

const TILL = `fleet: till
sites: shops.csv
defaults: { memory: 64 }
vm:
  memory: \${site.memory}
  disks: [{ image: base, replace: true }, { size: 2 }]
update: { waves: [ring = pilot], bake: 1s }
`
const shops = (rows: string): void => write('shops/shops.csv', `Name;Ring;Memory;Time Zone;Phone\n${rows}`)

test.serial('a bad cell is named by its line and column', async (t) => {
  write('shops/till.yaml', TILL)
  for (const [rows, expected] of [
    ['aa;pilot\nbb;;lots', /shops.csv:3:3: memory: "lots": a size .*\(vm.memory in shops\/till.yaml:5\)/],
    ['aa;pilot;;Berlin', /shops.csv:2:4: timezone: "Berlin": must be a time zone/],
    ['aa;pilot\nAA', /shops.csv:3:1: name: aa is listed twice/],
    ['aa;pilot\nbv', /shops.csv:3:1: name: .*did you mean bb/],
    ['aa;pilto', /till.yaml:7:19: update.waves\[0\]: no site has/],
    ['', /has no row/],
  ] as const) {
    shops(rows)
    await run(t, 'apply -f shops', 2, expected)
  }
})

test.serial('a fleet gets a revision when its files change, and its data disks stay', async (t) => {
  shops('aa;pilot;;;1\nbb;;96\nshop-41')
  await run(t, 'apply -f shops --wait', 7, /revision 1, wave 2: bb/, /skipped.*shop-41/)
  shops('bb;;96\naa;pilot;;;2')
  await run(t, 'apply -f shops', 0, /^1 unchanged/)
  for (const disk of [', { size: 2, replace: true }', ', { size: 2, image: base }', ', { size: 1 }', '']) {
    write('shops/till.yaml', TILL.replace(', { size: 2 }', disk))
    await run(t, 'apply -f shops', 2, /till.yaml:6:\d+: vm.disks/)
  }
  write('shops/till.yaml', TILL)
  write('plain.yaml', 'vm: till\nsite: aa\ndisks: [{ image: base }]')
  await run(t, 'apply -f plain.yaml', 2, /belongs to a fleet/)
  await run(t, 'vm create trial --template shops/till.yaml --site bb --param Memory=80')
  await run(t, 'vm show trial -o yaml', 0, /memoryMiB: 80/)
  await run(t, 'vm set aa/till --cpus 2')
  await run(t, 'diff -f shops --detailed-exitcode', 20, /drift at aa: cpus is 2, and stays; the files say 1/)
  write('shops/till.yaml', TILL.replace('vm:', 'vm:\n  cpus: 3'))
  await run(t, 'diff -f shops', 0, /cpus is 2, and stays; its revision has 1/)
  write('shops/till.yaml', `${TILL}locked: [cpus]`)
  await run(t, 'diff -f shops', 0, /cpus is 2, until the next update replaces it/)
  write('shops/till.yaml', TILL)
})

longSerial('a revision that was rolled back is not published again unasked', async (t) => {
  write('shops/till.yaml', TILL.replace('64', '72'))
  await run(t, 'apply -f shops', 0, /site.memory: 64 -> 72 at aa/)
  await run(t, 'fleet rollback till')
  await run(t, 'apply -f shops', 7, /revision 2 was withdrawn/)
  await run(t, 'diff -f shops --republish', 0, /revision 3/)
  write('shops/till.yaml', TILL)
})

longSerial('a system disk that was restored is not said to stay', async (t) => {
  await run(t, 'apply -f shops --wait')
  await run(t, 'vm snapshot create aa/till first')
  mesh.ask('aa-1', 'image.import', { name: 'second', path: 'next.raw', format: 'raw' })
  mesh.until('the image', () => 'second' in mesh.context('aa-1').agreement.site.state.images, 60_000)
  write('shops/till.yaml', TILL.replace('base', 'second'))
  await run(t, 'apply -f shops --wait')
  await run(t, 'vm snapshot restore aa/till first --yes')
  await run(t, 'diff -f shops', 0, /disks.0.image is \S+, until the next update replaces it/)
})

longSerial('a row that was removed earlier can be pruned', async (t) => {
  shops('aa;pilot')
  await run(t, 'apply -f shops --wait', 0, /until apply --prune: bb/)
  await run(t, 'apply -f shops --prune --wait', 0, /pruned at bb/)
  await run(t, 'apply -f shops --prune', 0, /1 unchanged/)
  await run(t, 'vm show bb/till -o yaml', 0, /wanted: stopped/)
  await run(t, `signer create ${cwd}/key`)
  await run(t, `apply -f shops --prune --wait --sign-with ${cwd}/key`, 0, /pruned at bb/)
  await run(t, 'fleet sites', 0, /bb .*pruned/)
  await run(t, 'fleet reset till --site bb', 2, /the same command with --yes/)
})

test.serial('diff says where the disks of a fleet do not fit', async (t) => {
  write('large.yaml', 'fleet: large\nsites: [bb]\nvm: { disks: [{ image: base }, { size: 4TiB }] }')
  await run(t, 'diff -f large.yaml', 0, /at bb: .*(room|disk)/)
})

longSerial('a site that is cut off is named, and the rest is applied', async (t) => {
  mesh.host('bb-1').kill()
  write(
    'two.yaml',
    `${['bb\nvm: db', 'bb\nvm: two', 'aa\nvm: two'].map((each) => `site: ${each}\ndisks: [{ image: base }]\n---\n`).join('')}policy: bb`,
  )
  await run(t, 'apply -f two.yaml', 7, /vm bb\/two: unreachable/, /3 unreachable, 1 created/)
})

test.serial('the spelling of an unquoted value starts no rollout by itself', async (t) => {
  const vm = 'vm: { memory: 64, disks: [{ image: base }] }\nupdate: { maxFailed: VALUE }'
  const spell = (value: string) =>
    write('spelt.yaml', `fleet: spelt\nsites: [aa]\n${vm.replace('VALUE', value)}`)
  spell('10')
  await run(t, 'apply -f spelt.yaml')
  spell('010')
  await run(t, 'apply -f spelt.yaml', 0, /1 unchanged/, /another spelling of update.maxFailed/)
  for (const value of ['"010"', '011']) {
    spell(value)
    await run(t, 'diff -f spelt.yaml --detailed-exitcode', 20)
  }
})
