/** A site with signers, with real peers, a real guest, a laptop and keys of OpenSSH. It needs root. */
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { must, type Ran, type RunOptions, until } from '../../e2e/support.ts'
import { openSites, type Sites } from '../../lab/sites.ts'

const SLOW_MS = 480_000
let sites: Sites
const file = (name: string): string => join(sites.mesh.folder, name)

function type(host: string, line: string, key = '', options: RunOptions = {}): Promise<Ran> {
  const laptop = { ...sites.peer('tower'), config: '/dev/null', prefix: sites.machine('hill/client').prefix }
  const env = {
    GODWIT_OPERATOR_FILE: file('operator.json'),
    GODWIT_SIGN_WITH: key && file(key),
    SSH_AUTH_SOCK: file('agent'),
  }
  return sites.mesh.godwit(host === 'laptop' ? laptop : sites.peer(host), line.split(' '), {
    env,
    limitMs: SLOW_MS,
    ...options,
  })
}

test.before(async (t) => {
  t.timeout(SLOW_MS)
  sites = await openSites({ hosts: { harbour: ['quay', 'pier'], hill: [] }, peer: { operators: true } })
  await sites.godwit('tower', `signer create ${file('own')}`)
  await sites.machine('tower')
    .sh(`cd ${file('')}; ssh-keygen -q -t ed25519 -N '' -f ssh; ssh-keygen -q -t ed25519 -N '' -f other
    cp ssh locked; ssh-keygen -q -p -N secret -f locked`)
  const keys = ['own', 'ssh'].map((name) => readFileSync(file(`${name}.pub`), 'utf8').trim())
  for (const peer of [sites.peer('quay'), sites.peer('pier')]) {
    await sites.mesh.end(peer, 'SIGTERM')
    appendFileSync(peer.config, `signers: ${JSON.stringify(keys)}\n`)
    await sites.mesh.up(peer)
    await until(
      'the status to follow',
      async () =>
        (await type('tower', 'status')).out.includes('differ in signers') === (peer.name === 'quay'),
    )
  }
  await sites.importImage('quay')
  await sites.createGuest('tower', 'web', `--site harbour --sign-with ${file('own')}`)
})
test.after.always(() => sites.close())

test.serial('a guest is entered with a key of each kind, or from its own site', async (t) => {
  t.timeout(SLOW_MS)
  const line = 'vm exec harbour/web echo in'
  const refused = await type('tower', line)
  t.is(refused.code, 3)
  t.regex(refused.err, /site harbour names signers.*--sign-with/s)
  t.regex((await type('tower', line, 'other')).err, /not among them/)
  t.regex((await type('tower', line, 'locked')).err, /ssh-add/)
  const agent = sites.machine('tower').spawn('ssh-agent', '-D', '-a', file('agent'))
  t.teardown(() => void agent.kill())
  await until('the agent', () => existsSync(file('agent')))
  await sites.machine('tower').sh(`SSH_AUTH_SOCK=${file('agent')} ssh-add ${file('ssh')}`)
  for (const key of ['own', 'ssh', 'ssh.pub', 'locked'])
    t.like(await type('tower', line, key), { out: 'in\n', err: '' }, key)
  t.regex((await type('tower', line, 'other.pub')).err, /ssh-add/)
  t.is((await type('tower', 'vm console web', '', { input: '' })).code, 3)
  must(await type('tower', 'vm console web', 'own', { input: '' }))
  for (const host of ['quay', 'pier']) t.is((await type(host, line)).out, 'in\n')
  await shows('tower', 'events', /vm.exec signed by SHA256:/)
  t.regex((await type('tower', 'signer list')).out, /harbour +SHA256:/)
})

test.serial('a laptop signs too', async (t) => {
  t.timeout(SLOW_MS)
  const input = (await sites.godwit('tower', 'token create --role admin --mesh')).out
  await until('the login', async () => (await type('laptop', 'login', '', { input })).code === 0)
  const local = { ...sites.peer('quay'), config: '/dev/null', prefix: sites.machine('harbour/client').prefix }
  const port = /operatorListen.*?tcp\/(\d+)/s.exec(readFileSync(sites.peer('quay').config, 'utf8'))?.[1]
  const atQuay = (line: string): Promise<Ran> =>
    sites.mesh.godwit(local, `--peer ${sites.lab.address('harbour', 'quay')}:${port} ${line}`.split(' '), {
      env: { GODWIT_OPERATOR_FILE: file('operator.json') },
    })
  t.is(must(await type('laptop', '--peer tower vm exec harbour/web echo in', 'own')).out, 'in\n')
  await until('its port for operators', async () => (await atQuay('vm list')).code === 0)
  t.is((await atQuay('vm exec harbour/web echo in')).code, 3)
  t.is(must(await atQuay(`vm exec --sign-with ${file('own')} harbour/web echo in`)).out, 'in\n')
})

test.serial('VMs move out and in, alone and together', async (t) => {
  t.timeout(SLOW_MS)
  await sites.godwit('tower', 'vm create db --image small --memory 128MiB --no-start')
  for (const line of [
    'vm move web --to town --check true',
    'vm stop web --kill',
    'vm move web db --to harbour',
    'vm move web db --to town',
  ]) {
    if (line.includes('move')) t.regex((await type('tower', line)).err, /names signers/, line)
    must(await type('tower', line, 'own'))
  }
  await shows('pier', 'vm list', /db +town[^]*web +town/)
  must(await type('pier', 'vm move web db --to harbour'))
  must(await type('tower', 'peer drain harbour/pier --move-vms', 'own'))
})

const shows = (host: string, line: string, text: RegExp): Promise<unknown> =>
  until(`${line} to show ${text}`, async () => text.test((await type(host, line)).out), 120_000)

test.serial('a revision runs once it is signed', async (t) => {
  t.timeout(SLOW_MS)
  writeFileSync(file('shops.csv'), 'name\nharbour\n')
  writeFileSync(
    file('till.yaml'),
    'fleet: till\nsites: shops.csv\nvm: { cpus: 1, memory: 128MiB, disks: [{ image: small, replace: true }] }\n',
  )
  const line = `apply -f ${file('till.yaml')}`
  t.regex((await type('tower', line)).err, /names signers/)
  await shows('tower', 'fleet show till --site harbour', /names signers/)
  t.notRegex((await type('quay', 'vm list')).out, /till/)
  must(await type('tower', line, 'own'))
  await shows('quay', 'vm list', /till/)
  t.is((await type('tower', 'fleet hold till --site harbour')).code, 3)
  must(await type('tower', 'fleet hold till --site harbour', 'own'))
})

test.serial('a host joins with a token of the site alone', async (t) => {
  t.timeout(SLOW_MS)
  const pier = sites.peer('pier')
  must(await type('tower', 'peer remove harbour/pier --yes', 'own'))
  await sites.mesh.end(pier, 'SIGTERM')
  const joins = async (by: string): Promise<Ran> =>
    type('pier', 'join --site harbour', '', { input: (await sites.godwit(by, 'token create')).out })
  t.regex((await joins('tower')).err, /only from its own hosts/)
  must(await joins('quay'))
  await sites.mesh.up(pier)
  await until('it to be a host', async () => (await type('pier', 'peer label pier a=b')).code === 0)
})

test.serial('of two commands that wait for the site, that of its signer is carried out', async (t) => {
  t.timeout(SLOW_MS)
  const hosts = [sites.peer('quay'), sites.peer('pier')]
  for (const host of hosts) await sites.mesh.end(host, 'SIGTERM')
  t.is((await type('tower', 'vm set harbour/web --memory 192MiB --queue')).code, 3)
  must(await type('tower', 'vm set harbour/web --memory 192MiB --queue', 'other'))
  must(await type('tower', 'vm set harbour/db --memory 192MiB --queue', 'own'))
  await Promise.all(hosts.map((host) => sites.mesh.up(host)))
  await shows('quay', 'vm list', /db .*192/)
  t.notRegex((await type('quay', 'vm list')).out, /web .*192 ?M/)
})
