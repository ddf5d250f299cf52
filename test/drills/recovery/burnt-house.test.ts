/**
 * A homelab burns three times. It comes back from its replicas at the parents' house, then from its repository into the
 * surviving mesh, and then from the repository alone. Each new host takes the old one's address in the LAN. All
 * peers and commands run from the Debian package.
 */
import { globSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { Answer } from '../../../node/rpc/operations.ts'
import { importGuest } from '../../e2e/guests.ts'
import { killGuests, must, type Ran, until } from '../../e2e/support.ts'
import { keepLogs } from '../../faults/kept-logs.ts'
import { serverImage } from '../../guest/server-image.ts'
import { busyboxImage } from '../../lab/container-images.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'
import { openSites, type Sites } from '../../lab/sites.ts'
import { usePackage } from '../../lab/packaged.ts'

const STEP_MS = 40 * 60_000
/** An emulated Debian has taken nine minutes to boot on a busy machine. */
const BOOT_MS = 15 * 60_000
const PASSWORD = 'correct-horse'
const VMS = ['blog-web', 'later', 'server', 'till']

const COMPOSE = `name: blog
services:
  web:
    image: registry.example/busybox
    command: [sh, -c, 'echo "$$DB_PASSWORD" >/tmp/index.html; exec httpd -f -h /tmp']
    environment: { DB_PASSWORD: ${PASSWORD} }
    ports: ['8080:80']
    mem_limit: 64m
`
const HOME = `network: cloud
subnet: 10.77.0.0/16
default: deny
rules:
  - { action: allow, from: lan, to: server, port: 22 }
  - { action: allow, from: laptops, to: server, port: 22 }
---
vm: server
site: harbour
memory: 512MiB
tags: [server]
disks: [{ image: debian }]
nics: [{ kind: network, network: cloud }]
cloudInit:
  userData: |
    #!/bin/sh
    systemctl disable --now ledger postgresql
    sync
---
fleet: till
sites: [harbour]
vm:
  memory: 32MiB
  disks: [{ image: guest, replace: true }, { size: 8MiB }]
`

let sites: Sites
/** The host that the homelab has at present. */
let home = 'quay'
let serverAddress = ''

const path = (...names: string[]): string => join(sites.mesh.folder, ...names)
const lanAddress = (): string => sites.lab.address('harbour', 'quay')
const sh = async (machine: string, line: string): Promise<string> =>
  must({ ...(await sites.machine(machine).sh(line)), error: undefined }).out.trim()

function tried(host: string, line: string, input?: string): Promise<Ran> {
  const peer = sites.peer(host)
  const inFolder = { ...peer, prefix: [...peer.prefix, 'env', '-C', path()] }
  return sites.mesh.godwit(inFolder, line.split(' '), { limitMs: STEP_MS, ...(input && { input }) })
}

async function type(t: ExecutionContext, host: string, line: string, input?: string): Promise<string> {
  const { err, out } = must(await tried(host, line, input))
  t.log(`${host}# godwit ${line}\n${err.replaceAll(/^.* left\n/gm, '')}`)
  return out
}

/** Returns what the LAN's client gets from the published port, from the container's port, and through the laptop's tunnel. */
function answers(): Promise<string[]> {
  const banner = (to: string, port: number) => `timeout 5 bash -c 'head -c 3 </dev/tcp/${to}/${port}'`
  const lines = [
    banner(lanAddress(), 2_222),
    `timeout 5 busybox wget -Y off -qO- ${lanAddress()}:8080`,
    banner(serverAddress, 22),
  ]
  return Promise.all(lines.map(async (line) => (await sites.machine('harbour/client').sh(line)).out.trim()))
}

async function isWhole(t: ExecutionContext): Promise<void> {
  const expected = ['SSH', PASSWORD, 'SSH']
  // The last look of the wait is judged, because a guest that still boots may be too slow for a further one.
  let seen: string[] = []
  await until(
    'the services',
    async () => String((seen = await answers())) === String(expected),
    BOOT_MS,
  ).catch(() => {})
  t.deepEqual(seen, expected)
  const diff = () => tried(home, 'diff -f files --detailed-exitcode')
  await until('the fleet to settle', async () => (await diff()).code === 0, 180_000).catch(() => {})
  t.like(await diff(), { code: 0 })
  const running = await type(t, home, 'vm list --filter state=running -c name -o csv,noheader')
  t.deepEqual(running.trim().split(/\s+/).toSorted(), VMS)
  t.regex(await type(t, home, 'volume list'), /photos .*free/)
}

/** Waits until the parents and the repository have each VM as it is now. */
async function untilSaved(t: ExecutionContext, hasReplicas: boolean): Promise<void> {
  const now = new Date().toISOString()
  await type(t, home, `vm backup ${VMS.join(' ')} --to ${path('nas')}`)
  const isFresh = async (): Promise<boolean> => {
    const replicas = await sites.mesh.ask<Answer<'replica.list'>>(sites.peer('tower'), 'replica.list')
    return replicas.filter(({ newest }) => newest > now).length === VMS.length
  }
  if (hasReplicas) await until('the replicas', isFresh, STEP_MS)
}

/** Destroys the homelab's host, and gives its address in the LAN to the next one. */
async function burn(next: string): Promise<void> {
  const deviceOf = (host: string) => sh(host, "ip -4 route show default | grep -o 'dev [^ ]*'")
  const [, prefix] = new RegExp(`${lanAddress()}(/\\d+)`).exec(await sh(home, 'ip -4 address')) ?? []
  await sh(home, `ip link set ${await deviceOf(home)} down`)
  await sites.mesh.kill(sites.peer(home))
  await killGuests(sites.peer(home))
  await sites.machine(home).powerCut()
  await sh(next, `ip address add ${lanAddress()}${prefix} ${await deviceOf(next)}`)
  await sh('harbour/client', 'ip neighbour flush all')
  home = next
}

/** Repeats a command that the mesh refuses until it has found the burnt host silent. */
async function onceLost(line: string): Promise<string> {
  let ran: Ran | undefined
  await until(line, async () => (ran = await tried('tower', line)).code === 0, 180_000).catch(() => {})
  return must(ran as Ran).out
}

const restore = (): string =>
  `site restore ${path('nas')} --key-file ${globSync(path('config/godwit/owner-*.key'))[0]} --yes`

const step = (title: string, run: (t: ExecutionContext) => Promise<unknown>): void =>
  test.serial(title, async (t) => {
    t.timeout(STEP_MS)
    await run(t)
    await isWhole(t)
  })

test.before(async (t) => {
  t.timeout(STEP_MS)
  useOwnGroups()
  const hosts = { harbour: ['quay', 'heron', 'crane', 'plover'], hill: [] }
  sites = await openSites({ hosts, rateMbit: 1_000, forms: false })
  usePackage(sites.mesh)
  await sites.mesh.form(sites.peer('tower'), sites.peer('quay'))
})
test.afterEach.always(async (t) => {
  if (t.passed) return
  t.log(`logs: ${keepLogs(sites.mesh)}`)
  for (const line of ['status', 'vm list -o wide', 'diff -f files']) t.log((await tried(home, line)).out)
})
test.after.always(() => sites.close())

step('one command protects the homelab, also a VM that is created later', async (t) => {
  mkdirSync(path('files'))
  writeFileSync(path('files/home.yaml'), HOME)
  writeFileSync(path('files/compose.txt'), COMPOSE)
  writeFileSync(path('files/blog.yaml'), await type(t, home, 'import files/compose.txt'))
  await importGuest(sites.mesh, sites.peer(home), 'guest')
  for (const line of [
    `image import debian ${await serverImage()}`,
    `image import blog-web ${busyboxImage(path('busybox.tar'))}`,
    'volume create photos --image guest',
    'apply -f files --wait',
    'network publish cloud server:22 --port 2222',
  ])
    await type(t, home, line)
  const laptop = await type(t, home, `network join cloud anna --host quay --endpoint ${lanAddress()}`)
  await sh(
    'harbour/client',
    `echo '${laptop.replace(/^DNS.*$/m, '')}' >/run/cloud.conf; wg-quick up /run/cloud.conf >/run/said 2>&1`,
  )
  const { networks } = await sites.mesh.ask<Answer<'vm.show'>>(sites.peer(home), 'vm.show', {
    name: 'server',
  })
  serverAddress = /[\d.]{7,}/.exec(JSON.stringify(networks))?.[0] ?? ''
  await type(
    t,
    home,
    `site protect --replica town --share-secrets --backup ${path('nas')} --at 02:30 --keep 7d,4w`,
  )
  await type(t, home, 'vm create later --image guest --memory 32MiB')
})

step('a spare brings it back from the replicas', async (t) => {
  await untilSaved(t, true)
  await burn('heron')
  await type(t, home, 'join', await onceLost('token create --replaces harbour/quay --force --yes'))
  await sites.mesh.up(sites.peer(home))
  const isBack = async (): Promise<boolean> =>
    (await tried(home, 'vm list --filter state=running -o name')).out.trim().split('\n').length === VMS.length
  await until('the VMs', isBack, STEP_MS)
  // A free volume has no replica.
  await type(t, home, restore())
  await type(t, home, 'site confirm')
})

step('the repository brings it back into the mesh that has survived', async (t) => {
  await untilSaved(t, false)
  const [lost] = (await type(t, home, 'peer list --filter site=harbour -o name')).trim().split('\n')
  await burn('crane')
  await sites.mesh.kill(sites.peer('tower'))
  await sites.mesh.up(sites.peer('tower'))
  await onceLost(`peer remove ${lost} --force --yes`)
  await type(t, 'tower', 'site remove harbour --force --yes')
  await type(t, home, 'join', await type(t, 'tower', 'token create --site harbour --trusted'))
  await sites.mesh.up(sites.peer(home))
  await type(t, home, restore())
  await type(t, home, 'site confirm')
  t.regex(await type(t, 'tower', 'raft list'), /site\/harbour +copy +\d+ +crane /)
})

step('the repository alone brings it back when both sites are lost', async (t) => {
  await untilSaved(t, false)
  await burn('plover')
  await sites.mesh.kill(sites.peer('tower'))
  await sites.mesh.form(sites.peer(home))
  await type(t, home, restore())
  await type(t, home, 'site release')
})
