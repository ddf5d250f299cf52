/** Runs the Ansible module for VMs with the real ansible-playbook, against one real peer. */
import { execFile } from 'node:child_process'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { errorEnvelope } from '../../node/endpoints/control/envelope.ts'
import { importGuest, vmNamed } from '../e2e/guests.ts'
import { LAUNCHER, Mesh, must, type Peer } from '../e2e/support.ts'

const LIMIT_MS = 10 * 60_000
const mesh = new Mesh()
const file = (name: string): string => join(mesh.folder, name)
let quay: Peer

/** Runs a program of Ansible. The output goes through `cat`, because Ansible refuses the non-blocking pipes of Node. */
function ansible(...words: string[]): Promise<string> {
  const env = {
    ...process.env,
    PATH: `${file('bin')}:${dirname(process.execPath)}:${process.env['PATH']}`,
    HOME: mesh.folder,
    LC_ALL: 'C.UTF-8',
    GODWIT_CONFIG: quay.config,
    ANSIBLE_LIBRARY: join(import.meta.dirname, '../../docs/examples/ansible/library'),
    ANSIBLE_PIPELINING: '1',
  }
  return new Promise((resolve) => {
    execFile('sh', ['-c', '"$@" </dev/null 2>&1 | cat', 'sh', ...words], { env }, (_, out) => resolve(out))
  })
}

/** The options of a task, the fields that its result must have, and the message with which it must fail. */
type Step = readonly [options: Record<string, unknown>, result: object, failure?: RegExp]

/** Runs the steps as one playbook, checks their results, and returns what Ansible has printed. */
async function play(t: ExecutionContext, steps: readonly Step[]): Promise<string> {
  t.timeout(LIMIT_MS)
  const tasks = steps.map(([{ check = false, ...options }], at) => ({
    godwit_vm: { name: 'wiki', site: 'harbour', ...options },
    check_mode: check,
    ignore_errors: true,
    register: `step${at}`,
  }))
  const content = `{{ [${tasks.map(({ register }) => register).join()}] | to_json }}`
  const save = { copy: { content, dest: file('results.json') } }
  writeFileSync(
    file('play.json'),
    JSON.stringify([{ hosts: 'localhost', gather_facts: false, tasks: [...tasks, save] }]),
  )
  const printed = await ansible('ansible-playbook', '--diff', '-vvv', file('play.json'))
  t.regex(printed, /unreachable=0 +failed=0/)
  const results = JSON.parse(readFileSync(file('results.json'), 'utf8')) as { msg?: string }[]
  for (const [at, [, result, failure]] of steps.entries()) {
    t.like(results[at], { failed: failure !== undefined, ...result }, JSON.stringify([at, results[at]]))
    if (failure !== undefined) t.regex(results[at]?.msg ?? '', failure)
  }
  return printed
}

test.before(async (t) => {
  t.timeout(LIMIT_MS)
  mkdirSync(file('bin'))
  symlinkSync(LAUNCHER, file('bin/godwit'))
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  await mesh.form(quay)
  await importGuest(mesh, quay, 'tiny')
})
test.after.always(() => mesh.close())

const sized = (memoryMiB: number | string) => ({ spec: { memory: memoryMiB, disks: [{ image: 'tiny' }] } })
const SAME = { changed: false }
const changed = (before: object, after: object) => ({ changed: true, diff: { before, after } })

test.serial('a VM is created, changed, stopped and started once, and never in check mode', async (t) => {
  const created = changed({ state: 'absent' }, { state: 'running', memoryMiB: 32 })
  const grown = changed({ memoryMiB: 32 }, { memoryMiB: 48 })
  const stopped = changed({ state: 'running' }, { state: 'stopped' })
  await play(t, [
    [
      { ...sized(32), check: true },
      { ...created, vm: null },
    ],
    [sized(32), { ...created, vm: { name: 'wiki', state: 'running' } }],
    [{ spec: { ...sized('32MiB').spec, cpus: '{{ 1 }}' }, state: 'started', timeout: 60 }, SAME],
    [
      { ...sized(48), check: true },
      { ...grown, vm: { memoryMiB: 32 } },
    ],
    [sized(48), { ...grown, vm: { memoryMiB: 48, runsWith: { memoryMiB: 32 } } }],
    [{ state: 'stopped', check: true }, stopped],
    [
      { state: 'stopped', kill: true },
      { ...stopped, vm: { state: 'stopped' } },
    ],
    [sized(48), { ...SAME, warnings: undefined, vm: { state: 'stopped' } }],
    [{ state: 'started' }, { changed: true, vm: { state: 'running' } }],
  ])
})

test.serial('a manual change stays until the task overwrites it', async (t) => {
  must(await mesh.godwit(quay, ['vm', 'set', 'wiki', '--memory', '64MiB']))
  const warnings = ['harbour/wiki: memoryMiB is 64 after a manual change, and the task says 48']
  await play(t, [
    [sized(48), { ...SAME, warnings }],
    [sized(32), SAME, /set overwrite: true/],
    [{ ...sized(32), overwrite: true }, changed({ memoryMiB: 64 }, { memoryMiB: 32 })],
  ])
})

test.serial('user data and secrets reach the peer, and are not printed', async (t) => {
  const db = {
    ...sized(32),
    name: 'db',
    state: 'stopped',
    user_data: '#cloud-config\n# swordfish é\npassword: ${secret.login}\n',
    secrets: { login: 'hunter2' },
  }
  const printed = await play(t, [
    [db, { changed: true, vm: { wanted: 'stopped' } }],
    [db, SAME],
    [{ ...db, user_data: `${db.user_data}# more\n` }, SAME, /userData.*first boot/],
  ])
  t.notRegex(printed, /hunter2|swordfish/)
  const { userData } = await mesh.ask<{ userData: string }>(quay, 'vm.user-data', { name: 'db' })
  t.true(userData.includes(db.user_data))
})

test.serial('a mistake fails with its reason, and a name is never a flag or a variable', async (t) => {
  const wiki = await vmNamed(mesh, quay, 'wiki')
  await play(t, [
    [{ name: 'none', state: 'started' }, SAME, /give a spec/],
    [sized('much'), { error: { code: 'SPEC_INVALID' } }, /memory/],
    [{ spec: { cloudInit: { userData: '' } } }, SAME, /the option user_data/],
    [{ site: '--socket=$HOME', state: 'absent' }, SAME, /no site --socket=\$HOME; the sites are harbour/],
    [{ name: wiki?.id, state: 'absent' }, SAME, /the id of the VM wiki/],
  ])
})

test.serial('a VM is deleted once', async (t) => {
  await play(t, [
    [
      { state: 'absent', check: true },
      { changed: true, vm: { name: 'wiki' } },
    ],
    [{ state: 'absent' }, { ...changed({ state: 'running' }, { state: 'absent' }), vm: null }],
    [{ state: 'absent' }, { ...SAME, vm: null }],
  ])
  t.is(await vmNamed(mesh, quay, 'wiki'), undefined)
})

test.serial(
  'a VM is not absent when the peer or the site does not answer, or the VM has moved',
  async (t) => {
    /** Writes a program that fails as `godwit` does in a mesh with a second site. */
    const failing = (name: string, details: object): string => {
      const error = errorEnvelope({ code: 'NOT_FOUND', what: 'vm', name: 'harbour/wiki', ...details }, 'quay')
      const script = `#!/bin/sh\ncat >&2 <<'END'\n${JSON.stringify(error)}\nEND\nexit ${error.exit}\n`
      writeFileSync(file(name), script, { mode: 0o755 })
      return file(name)
    }
    await mesh.kill(quay)
    await play(t, [
      [{ state: 'absent' }, { error: { code: 'DAEMON_UNREACHABLE' } }, /try: /],
      [
        { state: 'absent', executable: failing('silent', { silent: ['site harbour'] }) },
        SAME,
        /site harbour/,
      ],
      [
        { state: 'absent', executable: failing('moved', { check: 'godwit vm show hill/wiki' }) },
        SAME,
        /hill\/wiki/,
      ],
    ])
  },
)

test.serial('ansible-doc shows the options, the examples and the results', async (t) => {
  t.regex(await ansible('ansible-doc', 'godwit_vm'), /overwrite.*EXAMPLES.*RETURN VALUES/s)
})
