/**
 * The stage of real peers, with QEMU and the real command line. Each host has a network namespace, so its ports and its bridge are its
 * own. Needs root. What it says of a guest comes from its serial port, its process and its files, not from a peer.
 */
import { execFile, execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { Method } from '../../node/rpc/operations.ts'
import type { GroupView } from '../../node/rpc/views.ts'
import { VARIABLES_FILE } from '../../node/drivers/qemu/firmware/firmware.ts'
import { machineFolder, readProcesses, readRecord } from '../../node/drivers/common/machine-folder.ts'
import { isAlive } from '../../node/base/processes.ts'
import { parseForward } from '../../node/vm/forwards.ts'
import type { VmSpec } from '../../node/vm/spec/spec.ts'
import { specOf } from '../../node/vm/spec/stored-spec.ts'
import type { Outcome } from '../../protocols/outcome.ts'
import { newest, printed } from '../e2e/guests.ts'
import { Mesh, must, names, type Peer, until } from '../e2e/support.ts'
import { COUNTER_LBA, COUNTER_OFFSET, ORDERS, SECTOR_BYTES } from '../guest/boot-sector.ts'
import { buildGuestImage } from '../guest/guest.ts'
import { type Lab, openLab } from '../lab/lab.ts'
import { run } from '../lab/namespaces.ts'
import {
  AWAY,
  BRIDGE,
  HOME,
  IMAGES,
  type Order,
  peersOf,
  POOL,
  type Ran,
  SITES,
  siteOf,
  type Stage,
  type Terminal,
  type Truth,
} from './stage.ts'
import { openMachine, type Machine } from '../lab/machine.ts'

const MIB = 1024 ** 2
/** With this much data a move lasts long enough to be met. */
const IMAGE = { bytes: 18 * MIB, randomBytes: 2 * MIB }
const LINK = { rateMbit: 200, rttMs: 20 }
/** The usual one, from which a laptop knows the port for operators. */
const PORT = 4_710
const LAPTOP = 'laptop'
/** Four steps of a guest. */
const STILL_MS = 450
/** Options that name files of the host, or tell how the guest came to it. */
const OF_THE_HOST = /^-(S|blockdev|chardev|incoming|name|pidfile|vnc|add-fd)$/

/** Forms a mesh, and removes it when `play` has ended. */
export async function real<T>(play: (stage: Stage) => Promise<T>): Promise<T> {
  const sites = SITES.map(({ name }) => ({
    name,
    peers: [...peersOf(name), ...(name === AWAY ? [LAPTOP] : [])],
  }))
  const lab = await openLab({ sites, ...LINK })
  const mesh = new Mesh()
  const machines: Machine[] = []
  try {
    if (lab.link === 'loopback') throw new Error(`no network namespaces: ${lab.why}`)
    const stage = new RealStage(lab, mesh)
    await stage.form(machines)
    return await play(stage)
  } finally {
    await mesh.close(() => Promise.all(machines.map((each) => each.close())).then(() => lab.close()))
  }
}

/** Of a guest: its boots, each by its count and by how many had that count before it, and its highest count. `from`: its first line after `restore`. */
type Heard = {
  readonly boots: ReadonlySet<string>
  readonly highest: number
  readonly restore?: string | undefined
  readonly from?: number
}

class RealStage implements Stage {
  readonly hearsBoots = true
  /** More guests starve five peers on two cores, whose proposals then time out. */
  readonly casesAtOnce = 3
  readonly #lab: Lab
  readonly #mesh: Mesh
  /** By VM, because a host deletes its log when the VM leaves. */
  readonly #heard = new Map<string, Heard>()

  constructor(lab: Lab, mesh: Mesh) {
    this.#lab = lab
    this.#mesh = mesh
  }

  /** @param machines Gets those that it opens. They end the routers, which outlive their peers. */
  async form(machines: Machine[]): Promise<void> {
    const lab = this.#lab
    const mesh = this.#mesh
    const equipped = equipment(mesh)
    for (const name of SITES.flatMap((site) => peersOf(site.name))) {
      const site = siteOf(name)
      const inside = lab.exec(site, name)
      await run([`${inside.join(' ')} ip link add ${BRIDGE} up type bridge`])
      const machine = await openMachine(name, inside.at(-1) as string, '127.0.0.1')
      machines.push(machine)
      const place = {
        prefix: [...machine.prefix, 'unshare', '--mount', ...equipped],
        address: lab.address(site, name),
      }
      await mesh.peer(name, site, {
        driver: 'tcg',
        cpus: 64,
        memoryMiB: 8_192,
        listen: PORT,
        pools: [POOL],
        ...place,
      })
    }
    await mesh.form(...mesh.peers)
    const first = this.#peer(`${HOME}-1`)
    for (const [seed, name] of IMAGES.entries()) {
      const path = join(mesh.folder, `${name}.raw`)
      await buildGuestImage(path, { ...IMAGE, seed, isVersatile: name === 'guest' })
      must(await mesh.godwit(first, ['image', 'import', name, path]))
    }
    must(await mesh.godwit(first, ['project', 'create', 'retail', '--cpus', '1000']))
    must(await mesh.godwit(first, ['network', 'create', 'shop', '--subnet', '10.177.0.0/16']))
    await until('three voters', async () => {
      const groups = await mesh.ask<GroupView[]>(first, 'raft.list')
      return groups.every(({ role, voters }) => role === 'copy' || voters.length >= SITES[0].peers)
    })
    const { token } = await mesh.ask<{ token: string }>(first, 'token.create-operator', {
      expiryMs: 600_000,
      rights: { role: 'admin' },
    })
    await until('the login', async () => (await this.#atLaptop(['login'], token)).code === 0)
  }

  type({ peer, isRemote }: Terminal, words: readonly string[], input = ''): Promise<Ran> {
    if (isRemote) return this.#atLaptop(['--peer', peer, ...words], input)
    return this.#mesh.godwit(this.#peer(peer), words, { input, limitMs: 300_000 })
  }

  #atLaptop(words: readonly string[], input: string): Promise<Ran> {
    const mesh = this.#mesh
    const laptop = { ...this.#peer(`${HOME}-1`), config: '/dev/null', prefix: this.#lab.exec(AWAY, LAPTOP) }
    const env = { GODWIT_OPERATOR_FILE: join(mesh.folder, 'operator.json') }
    return mesh.godwit(laptop, words, { env, input, limitMs: 300_000 })
  }

  ask<T>(peer: string, method: Method, params: object): Promise<Outcome<T>> {
    return this.#mesh.try<T>(this.#peer(peer), method, params)
  }

  async look(vm: string): Promise<Truth> {
    const { peers } = this.#mesh
    const lastLines = (): string => peers.map((peer) => newest(peer, vm)).join()
    const earlier = lastLines()
    await sleep(STILL_MS)
    const isCounting = lastLines() !== earlier
    const { boots, highest } = this.#hear(vm)
    const running = await this.machinesOf(vm)
    const hosts = peers.filter((peer) => running.includes(peer.name) || existsSync(disksAt(peer, vm)))
    const [host] = hosts
    const machine = host && (await machineAt(host, vm))
    const { count = 0, disks = [] } =
      host === undefined ? {} : await contentOf(disksAt(host, vm), this.#mesh.folder)
    return {
      hosts: hosts.map(({ name }) => name),
      machine: machine && { ...machine, isCounting },
      boots: boots.size,
      // QEMU keeps the place of a new block in memory until the guest ends.
      count: machine === undefined ? count : highest,
      disks,
    }
  }

  /** @throws Error when the guest has booted from a disk that lacks a count which it had printed. */
  #hear(vm: string): Heard {
    const before: Heard = this.#heard.get(vm) ?? { boots: new Set(), highest: 0 }
    const [restore] = this.#mesh.peers.flatMap((peer) => restoreAt(peer, vm))
    const isRestored = restore !== undefined && restore !== before.restore
    const { boots, highest } = isRestored ? { ...before, highest: 0 } : before
    const lines = this.#mesh.peers.flatMap((peer) => printed(peer, vm))
    // A guest that is shut down as it wakes has not counted before its next boot.
    const fresh = lines
      .filter(({ kind }) => kind === 'boot')
      .map(({ count }, at, all) => ({
        count,
        key: `${count} ${all.slice(0, at).filter((each) => each.count === count).length}`,
      }))
      .filter(({ key }) => !boots.has(key))
    if (fresh.some(({ count }) => count < highest))
      throw new Error(`it counted to ${highest}, and booted with ${fresh.map(({ count }) => count).join()}`)
    const lastBoot = fresh.length > 0 ? lines.findLastIndex(({ kind }) => kind === 'boot') : lines.length
    const from = isRestored ? lastBoot : (before.from ?? 0)
    const heard = {
      restore,
      from,
      boots: new Set([...boots, ...fresh.map(({ key }) => key)]),
      highest: Math.max(highest, ...lines.slice(from).map(({ count }) => count)),
    }
    this.#heard.set(vm, heard)
    return heard
  }

  async machinesOf(vm: string): Promise<string[]> {
    const { peers } = this.#mesh
    const pids = await Promise.all(peers.map((peer) => pidAt(peer, vm)))
    return peers.filter((_, at) => pids[at] !== undefined).map(({ name }) => name)
  }

  /** The guest writes its count, and the firmware its variables. */
  scribble(): void {}

  async order(vm: string, order: Order): Promise<void> {
    const [host = ''] = await this.machinesOf(vm)
    const input = order === 'sleep' ? ORDERS.sleep : ORDERS.off
    must(await this.#mesh.godwit(this.#peer(host), ['vm', 'console', vm], { input }))
  }

  end(peer: string, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    return this.#mesh.end(this.#peer(peer), signal)
  }

  start(peer: string): Promise<void> {
    return this.#mesh.up(this.#peer(peer))
  }

  until(what: string, holds: () => Promise<boolean> | boolean): Promise<void> {
    return until(what, holds, 30_000)
  }

  linger(): Promise<void> {
    return Promise.resolve()
  }

  hourOfDay(): number {
    return new Date().getHours()
  }

  #peer(name: string): Peer {
    return this.#mesh.peers.find((peer) => peer.name === name) as Peer
  }
}

/**
 * A prefix of commands. In the mount namespace that is made for them they see UEFI firmware, and a list that allows all
 * bridges. QEMU is Debian 13's, because earlier ones lose writes of a guest that moves under TCG.
 */
function equipment({ folder }: Mesh): string[] {
  const unpacked = (script: string): string =>
    execFileSync(join(import.meta.dirname, '../guest', script), { encoding: 'utf8' }).trim()
  const etc = join(folder, 'etc')
  mkdirSync(join(etc, 'qemu'), { recursive: true })
  writeFileSync(join(etc, 'qemu', 'bridge.conf'), 'allow all\n')
  const over = (added: string, path: string): string =>
    `mount -t overlay -o lowerdir=${added}:${path} overlay ${path}`
  const lines = [
    over(etc, '/etc'),
    over(unpacked('ovmf.sh'), '/usr/share'),
    `PATH=${unpacked('qemu-10.sh')}:$PATH exec "$@"`,
  ]
  return ['sh', '-c', lines.join(' && '), 'sh']
}

function disksAt({ folder }: Peer, vm: string): string {
  const pooled = join(folder, 'pools', POOL, 'disks', 'vms', vm)
  return existsSync(pooled) ? pooled : join(folder, 'disks', 'vms', vm)
}

const folderAt = ({ folder }: Peer, vm: string) => machineFolder(join(folder, 'machines'), vm)

async function pidAt(peer: Peer, vm: string): Promise<number | undefined> {
  const guest = (await readProcesses(folderAt(peer, vm)))?.guest
  return guest !== undefined && (await isAlive(guest)) ? guest.pid : undefined
}

async function machineAt(
  peer: Peer,
  vm: string,
): Promise<Omit<NonNullable<Truth['machine']>, 'isCounting'> | undefined> {
  const pid = await pidAt(peer, vm)
  const folder = folderAt(peer, vm)
  const text = (await readRecord(folder))?.spec
  if (pid === undefined || text === undefined) return undefined
  const spec = specOf({ spec: text })
  const words = readFileSync(`/proc/${pid}/cmdline`, 'utf8')
  const options = words.split(/\0(?=-)/).map((option) => option.split('\0').filter(Boolean))
  const own = options.slice(1).filter(([name = '']) => !OF_THE_HOST.test(name))
  const seed = await readFile(folder.file('cidata.iso'), 'utf8').catch(() => '')
  if (!words.includes(`\0size=${spec.memoryMiB}M`)) throw new Error('QEMU has other memory than its record')
  checkForwards(pid, spec)
  return {
    spec,
    // The file ends where zeros fill its sector.
    userData: /#cloud-config[^\0]*/.exec(seed)?.[0],
    devices: own.map((option) =>
      option
        .join(' ')
        .replaceAll(/-pools\/\w+\/godwit-\w+/g, '')
        .replaceAll(peer.folder, '')
        .replaceAll(/\bfd=\d+/g, 'fd'),
    ),
  }
}

/** @throws Error unless its host listens on each. */
function checkForwards(pid: number, { nics }: VmSpec): void {
  const sockets = readFileSync(`/proc/${pid}/net/tcp`, 'latin1')
  for (const text of nics.flatMap(({ forwards = [] }) => forwards)) {
    const port = parseForward(text)?.port.toString(16).toUpperCase().padStart(4, '0')
    if (!sockets.includes(`:${port} 00000000:0000 0A`)) throw new Error(`nothing listens for ${text}`)
  }
}

let copies = 0

async function contentOf(folder: string, scratch: string): Promise<Pick<Truth, 'count' | 'disks'>> {
  const disks: string[] = []
  let count = 0
  for (const name of names(folder)
    .filter((each) => /^disk\d+\.qcow2$/.test(each))
    .toSorted()) {
    const copy = join(scratch, `copy-${++copies}.raw`)
    await promisify(execFile)('qemu-img', ['convert', '-U', '-O', 'raw', join(folder, name), copy])
    const bytes = await readFile(copy)
    await rm(copy)
    if (disks.length === 0) {
      const at = COUNTER_LBA * SECTOR_BYTES + COUNTER_OFFSET
      count = bytes.readUInt32LE(at)
      bytes.writeUInt32LE(0, at)
    }
    disks.push(`${bytes.length} bytes, ${hash('sha256', bytes)}`)
  }
  const variables = await readFile(join(folder, VARIABLES_FILE)).catch(() => undefined)
  // The firmware counts its boots in them, so they are known by the entries of its boot menu.
  if (variables !== undefined)
    disks.push(`boot entries: ${variables.includes(Buffer.from('Boot0001', 'utf16le'))}`)
  return { count, disks }
}

/** The id of the restore for which a peer has made the VM's disks. */
function restoreAt(peer: Peer, vm: string): string[] {
  const file = join(disksAt(peer, vm), 'disks.json')
  return (existsSync(file) && /"origin": ?"(\w+)"/.exec(readFileSync(file, 'utf8'))?.slice(1)) || []
}
