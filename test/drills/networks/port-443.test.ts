/**
 * Two shops that may only dial out on port 443 work with an office behind nginx. hill has a firewall, and harbour may use
 * only tinyproxy with a password. The links have 20 Mbit/s and 40 ms. It needs root.
 */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import ava, { type ExecutionContext } from 'ava'
import type { JobView, PeerView } from '../../../node/rpc/views.ts'
import { counted, createGuest, importGuest, newest } from '../../e2e/guests.ts'
import { itemOf, must, type Peer, type Ran, until } from '../../e2e/support.ts'
import { fromConda } from '../../lab/conda.ts'
import { watchMerges } from '../../lab/merges.ts'
import { openSites, type Sites } from '../../lab/sites.ts'
import { CERTIFICATE } from '../../protocols/web/servers.ts'

const LIMIT_MS = 15 * 60_000
const IMAGE_MIB = 48
const OFFICE = 'office.example.test'
const PROXY = 'http://shop:p%40ss@192.168.2.11:3128'
const EXAMPLE = join(import.meta.dirname, '../../../docs/examples/nginx/godwit.conf')

let sites: Sites
let tower: Peer
let quay: Peer
let mast: Peer
/** The id of the Linux guest at the shop behind the proxy. */
let web: string

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))

async function sh(machine: string, line: string): Promise<string> {
  const { code, err, out } = await sites.machine(machine).sh(line)
  if (code !== 0) throw new Error(`${machine}: ${line}: ${err}`)
  return out
}

/** Lets a site's router pass only DNS and these packets. */
const allowOnly = (site: string, packets: string): Promise<string> =>
  sh(
    `${site}/router`,
    `/usr/sbin/nft 'flush chain ip lab through; add rule ip lab through oifname wan0 udp dport 53 accept;
      add rule ip lab through oifname wan0 ${packets} accept; add rule ip lab through oifname wan0 drop'`,
  )

/** nginx has its default timeouts. */
function startNginx(): Promise<string> {
  const file = join(sites.mesh.folder, 'nginx.conf')
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (each) => `${each}_temp_path /run/${each};`,
  )
  writeFileSync(
    file,
    `daemon on; user root; pid /run/nginx.pid; events {}
    http { access_log /run/access.log; ${temporary.join(' ')}
      server { listen 443 ssl; ssl_certificate ${CERTIFICATE}; ssl_certificate_key ${CERTIFICATE}; include ${EXAMPLE}; }
    }`,
  )
  return sh('tower', `${fromConda('nginx')} -e /run/nginx.log -c ${file}`)
}

const withProxy = (peer: Peer, proxy: string): Peer => ({
  ...peer,
  prefix: [...peer.prefix, 'env', `https_proxy=${proxy}`],
})

async function joins(peer: Peer): Promise<Ran> {
  const { out } = await sites.godwit('tower', 'token create --trusted -q')
  return sites.mesh.godwit(peer, ['join', '--site', peer.site], { input: out })
}

const allAlive = (): Promise<void> =>
  until('all peers to reach each other', async () => {
    const lists = await Promise.all(
      [tower, quay, mast].map((at) => sites.mesh.ask<PeerView[]>(at, 'peer.list')),
    )
    return lists.every((list) => list.filter(({ state }) => state === 'alive').length === 3)
  })

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  sites = await openSites({ rateMbit: 20, forms: false })
  tower = sites.peer('tower')
  mast = sites.peer('mast')
  quay = sites.peer('quay')
  await sites.setName(OFFICE, sites.lab.address('town', 'tower'))
  await allowOnly('hill', 'tcp dport 443')
  await allowOnly('harbour', 'ip saddr 192.168.2.11 tcp dport 443')
  const proxyFile = join(sites.mesh.folder, 'tinyproxy.conf')
  writeFileSync(
    proxyFile,
    'Port 3128\nTimeout 600\nConnectPort 443\nBasicAuth shop p-ss\nLogFile "/run/proxy.log"\n',
  )
  await sh('harbour/client', `tinyproxy -c ${proxyFile}`)
  appendFileSync(tower.config, `webSocket: { url: 'https://${OFFICE}' }\n`)
  await sites.mesh.form(tower)
})
ava.after.always(() => sites?.close())

test('join and doctor name what is missing, and both shops join once it is there', async (t) => {
  t.regex((await joins(mast)).err, /port \d+ did not answer; https:\/\/office.example.test: .*ECONNREFUSED/)
  t.regex((await sites.mesh.godwit(tower, ['doctor'])).out, /https +warning .*address of this peer/)
  await startNginx()
  t.regex((await joins(quay)).err, /https:\/\/office.example.test: did not answer\n.*set https_proxy/)
  t.regex(
    (await joins(withProxy(quay, PROXY))).err,
    /the proxy 192.168.2.11:3128 \(https_proxy\) refuses the login\n.*check this host's proxy/,
  )
  Object.assign(quay, withProxy(quay, PROXY.replace('%40', '%2D')))
  for (const shop of [quay, mast]) {
    must(await joins(shop))
    await sites.mesh.up(shop)
  }
  await allAlive()
  for (const at of [tower, quay, mast]) t.regex((await sites.mesh.godwit(at, ['doctor'])).out, /https +ok/)
  t.regex(readFileSync(tower.config.replace(/yaml$/, 'log'), 'utf8'), /"from":"ip4\/11.0.0.3"/)
})

test('a shop changes the state of the mesh, and commands the other shop through the relay', async (t) => {
  await sites.godwit('quay', 'project create retail')
  await until('hill to know the project', async () =>
    /retail/.test((await sites.godwit('mast', 'project list')).out),
  )
  await sites.godwit('quay', 'peer label hill/mast rack=1')
  t.regex((await sites.godwit('quay', 'peer list -c name,path')).out, /mast +relay/)
})

test('a transfer reaches 0.8 of its rate on the direct path', async (t) => {
  let seed = 0
  /** Returns the rate of random data from one host to another, in Mbit/s. */
  const rate = async (from: Peer, to: Peer): Promise<number> => {
    const name = `random-${++seed}`
    const file = join(sites.mesh.folder, `${name}.raw`)
    await sh('tower', `head -c ${IMAGE_MIB}M /dev/urandom >${file}`)
    await sites.godwit(from.name, `image import ${name} ${file} --format raw`)
    const begunMs = performance.now()
    await sites.godwit(to.name, `image pull ${name} --timeout 70s -q`)
    const mbit = (IMAGE_MIB * 8 * 1024 ** 2) / (performance.now() - begunMs) / 1_000
    t.log(`${from.name} to ${to.name}: ${mbit.toFixed(1)} Mbit/s`)
    await sites.godwit(from.name, `image rm ${name} --yes`)
    return mbit
  }
  const overHttps = [await rate(tower, quay), await rate(quay, tower)]
  await allowOnly('harbour', 'meta l4proto tcp')
  await sites.mesh.end(quay, 'SIGTERM')
  await sites.mesh.up(quay)
  await allAlive()
  const direct = [await rate(tower, quay), await rate(quay, tower)]
  t.regex(await sh('quay', 'ss -tnH state established'), new RegExp(`11.0.1.10:${tower.ports.listen}`))
  for (const [at, mbit] of overHttps.entries()) t.true(mbit >= 0.8 * (direct[at] ?? Infinity))
  await allowOnly('harbour', 'ip saddr 192.168.2.11 tcp dport 443')
  await sites.mesh.end(quay, 'SIGTERM')
  await sites.mesh.up(quay)
  await allAlive()
})

test('a guest moves from the office to a shop, and on to the other shop', async (t) => {
  await importGuest(sites.mesh, tower, 'guest')
  const { id } = await createGuest(sites.mesh, tower, 'till', 'guest')
  for (const [from, to] of [
    [tower, quay],
    [quay, mast],
  ] as const) {
    const least = newest(from, id)
    const job = itemOf<JobView>(await sites.godwit('tower', `vm move ${id} --to ${to.site} --yes -o json`))
    t.is(job.state, 'done')
    await counted(to, id, least + 2)
  }
  await sites.godwit('mast', 'vm delete till --yes')
})

test('the packets of a network pass between a shop and the office', async (t) => {
  await sites.godwit('tower', 'network create shop --subnet 10.77.0.0/16')
  await sites.createGuest('tower', 'db', '--nic shop --host tower')
  web = await sites.createGuest('quay', 'web', '--nic shop --host quay')
  const ping = `ping -c3 -W2 -s1272 ${await sites.addressOf('db')}`
  await until('an answer', async () => (await sites.inGuest('web', ping, 'quay')).out.includes(' 0% '))
  t.regex((await sites.godwit('quay', 'network tunnels')).out, /tower .*mesh/)
})

test('a Linux guest that has written past a merge moves live through the proxy, with all its data', async (t) => {
  const facts = 'cat /proc/sys/kernel/random/boot_id; echo 3 >/proc/sys/vm/drop_caches; md5sum /root/orders'
  const unmerged = await watchMerges(web, [quay])
  must(await sites.inGuest('web', 'dd if=/dev/urandom of=/root/orders bs=1M count=80; sync', 'quay'))
  await until('the merge', async () => (await unmerged()).length === 0, 300_000)
  const before = must(await sites.inGuest('web', facts, 'quay')).out
  await sites.godwit('quay', 'vm move web --to town --mode live --yes')
  t.is(must(await sites.inGuest('web', facts, 'tower')).out, before)
})

test('an idle connection outlasts the default timeout of nginx, and peers return after nginx has restarted', async (t) => {
  const sockets = (): Promise<string> =>
    sh('mast', `ss -tnH state established dport = :443 | awk '{ print $3 }'`)
  await sleep(65_000)
  const before = (await sockets()).trim().split('\n')
  await sleep(70_000)
  const after = await sockets()
  t.true(before.some((socket) => socket !== '' && after.includes(socket)))
  await sh(
    'tower',
    'kill $(cat /run/nginx.pid); timeout 20 sh -c "while [ -e /run/nginx.pid ]; do sleep 0.1; done"',
  )
  await startNginx()
  await until('hill to change the mesh', async () => {
    return (await sites.mesh.godwit(mast, ['project', 'create', 'later', '--timeout', '10s'])).code === 0
  })
})
