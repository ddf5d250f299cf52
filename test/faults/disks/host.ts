/** A host of the lab: a peer in a network namespace, with one drive for its data folder and one for its pool `bulk`. */
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { textOf } from '../../../node/base/files.ts'
import { signalProcess } from '../../../node/base/processes.ts'
import { machineFolder, readProcesses } from '../../../node/drivers/common/machine-folder.ts'
import type { Layers } from '../../../node/drivers/qemu/disks/files/layers.ts'
import { killGuests, logOf, type Mesh, names, type Peer } from '../../e2e/support.ts'
import type { Lab } from '../../lab/lab.ts'
import { signalAll } from '../../lab/namespaces.ts'
import { Drive, shell } from './drive.ts'
import type { HostPlan, Tier } from './layout.ts'
import { NasDrive } from './nas-drive.ts'

/** All hosts are on one LAN, whatever their site: a slow link would only cost CPU. Only an early start needs one (`slowDown`). */
export const LAN = 'lan'
export type Pool = 'default' | 'bulk'

/** The folder of the disks of a VM, or of its synchronous copy. */
export type DiskFolder = { readonly path: string; readonly name: string; readonly pool: Pool }

type Settings = { uuid: string; cpus: number; memoryMiB: number; macs: string[] }

export class Host {
  readonly name: string
  readonly plan: HostPlan
  readonly peer: Peer
  readonly drives: Readonly<Record<Pool, Drive>>
  readonly #mesh: Mesh
  readonly #namespace: string
  /** Lines of its log that have been looked at. */
  #linesRead = 0

  private constructor(mesh: Mesh, plan: HostPlan, peer: Peer, drives: Host['drives'], namespace: string) {
    this.name = plan.name
    this.plan = plan
    this.peer = peer
    this.drives = drives
    this.#mesh = mesh
    this.#namespace = namespace
  }

  static async make(mesh: Mesh, lab: Lab, plan: HostPlan, tier: Tier): Promise<Host> {
    const { checkout, fileSystems, hasNas, name, site } = plan
    const bulk = join(mesh.folder, `${name}-bulk`)
    const drives = {
      default: new Drive(join(mesh.folder, name), fileSystems.default, tier.driveMiB),
      bulk: hasNas ? new NasDrive(bulk, tier.driveMiB) : new Drive(bulk, fileSystems.bulk, tier.driveMiB),
    }
    const namespace = lab.exec(LAN, name).at(-1) as string
    const peer = await mesh.peer(name, site, {
      address: lab.address(LAN, name),
      // `ip netns exec` would give the peer mounts of its own, and hide the control groups.
      prefix: ['nsenter', `--net=/var/run/netns/${namespace}`],
      folder: join(drives.default.folder, 'p'),
      launcher: join(checkout, 'node/godwit.js'),
      driver: 'tcg',
      cpus: 32,
      memoryMiB: 4_096,
    })
    const store = JSON.stringify(storeSettings(plan, tier, join(mesh.folder, 'store.key')))
    const config = readFileSync(peer.config, 'utf8').replace('capacity: {', '$& pools: { bulk: 64GiB },')
    writeFileSync(peer.config, config)
    appendFileSync(peer.config, `pools: { bulk: ${drives.bulk.mountPoint} }\nstore: ${store}\n`)
    return new Host(mesh, plan, peer, drives, namespace)
  }

  /** Whether the lab has started its peer, and has not ended it since. */
  get isUp(): boolean {
    return this.peer.process !== undefined
  }

  async start(): Promise<void> {
    if (!this.isUp) await this.#mesh.up(this.peer)
  }

  stopPeer(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    return this.#mesh.end(this.peer, signal)
  }

  /** Kills the QEMU or the container of one VM, or else the daemon that serves its synchronous copy. */
  async killGuest(vm: string): Promise<void> {
    for (const kind of ['machines', 'containers'])
      for (const name of [vm, `${vm}.copy`]) {
        const processes = await readProcesses(machineFolder(join(this.peer.folder, kind), name))
        if (processes !== undefined) await signalProcess(processes.guest, 'SIGKILL')
      }
  }

  /** Returns the id of the process of a guest, or undefined if it has none here. */
  async processOf(vm: string): Promise<number | undefined> {
    for (const kind of ['machines', 'containers']) {
      const pid = (await readProcesses(machineFolder(join(this.peer.folder, kind), vm)))?.guest.pid
      if (pid !== undefined && existsSync(`/proc/${pid}`)) return pid
    }
    return undefined
  }

  /** Reads the settings of a VM from the command line of its QEMU, so that they do not depend on what the peer says. */
  async settingsOf(vm: string): Promise<Settings> {
    const line = readFileSync(`/proc/${await this.processOf(vm)}/cmdline`, 'utf8').replaceAll('\0', ' ')
    const find = (pattern: RegExp): string => {
      const [, value] = pattern.exec(line) ?? []
      if (value === undefined) throw new Error(`the QEMU of ${vm} at ${this.name} lacks ${pattern.source}`)
      return value
    }
    return {
      uuid: find(/ -uuid (\S+)/),
      cpus: Number(find(/ -smp cpus=(\d+)/)),
      memoryMiB: Number(find(/ -m size=(\d+)M/)),
      macs: line.match(/(?<=,mac=)[\da-f:]+/g) ?? [],
    }
  }

  /**
   * Unmounts a drive on which no guest runs. A process that has written a base keeps that open for a minute, also without its peer,
   * and is killed to save that time. @returns False if the drive is still in use.
   */
  unmount(pool: Pool): Promise<boolean> {
    this.killBaseProcesses()
    return this.drives[pool].unmount()
  }

  killBaseProcesses(): void {
    signalAll(this.#namespace, 'SIGKILL', 'base-process')
  }

  /** Limits what the host sends, or ends the limit. */
  async slowDown(kbitPerSecond: number | undefined): Promise<void> {
    const tc = `tc -n ${this.#namespace} qdisc`
    await shell(
      kbitPerSecond === undefined
        ? `${tc} del dev eth0 root 2>/dev/null || :`
        : `${tc} replace dev eth0 root tbf rate ${Math.round(kbitPerSecond)}kbit burst 16kb latency 100ms`,
    )
  }

  async killAll(): Promise<void> {
    await this.stopPeer('SIGKILL')
    await killGuests(this.peer)
    signalAll(this.#namespace, 'SIGKILL')
  }

  /** Drops all that was not synced. The drives are mounted again afterwards, and the peer stays down. */
  async cutPower(): Promise<void> {
    const drives = Object.values(this.drives)
    // No process may see its disk fail, and tell another host.
    signalAll(this.#namespace, 'SIGSTOP')
    await Promise.all(drives.map((drive) => drive.losePower()))
    await this.killAll()
    await Promise.all(drives.map((drive) => drive.regainPower()))
  }

  diskFolders(kinds: readonly string[] = ['vms', 'copies']): DiskFolder[] {
    const roots = { default: this.peer.folder, bulk: join(this.peer.folder, 'pools/bulk') }
    return (['default', 'bulk'] as const).flatMap((pool) =>
      kinds.flatMap((kind) => {
        const parent = join(roots[pool], 'disks', kind)
        return names(parent).map((name) => ({ path: join(parent, name), name, pool }))
      }),
    )
  }

  folderOf(vm: string): DiskFolder | undefined {
    return this.diskFolders().find(({ name }) => name.startsWith(vm))
  }

  /** Of disks, chunks and manifests. A file with several names counts once, and the room that is kept for merges does not count. */
  async usedMiB(): Promise<number> {
    const { drives, peer } = this
    const folders = [
      ...['disks', 'chunks', 'manifests'].map((name) => join(peer.folder, name)),
      drives.bulk.folder,
    ]
    // A file may vanish while `du` looks, which makes it fail after its total.
    return Number.parseInt(
      await shell(`du -smc --exclude=reserve ${folders.join(' ')} 2>/dev/null | tail -n 1`),
    )
  }

  /** The lines in which its peer has logged an error or a bug since the last call. */
  newErrors(): string[] {
    const lines = textOf(logOf(this.peer), 'utf8').split('\n').slice(this.#linesRead, -1)
    this.#linesRead += lines.length
    return lines.filter((line) => /"level":"(error|fatal)"|\ba bug\b|INTERNAL/.test(line))
  }

  /** Returns how the peer has ended and the end of its log, or nothing while it runs. CI keeps no other trace of a crash. */
  lastWords(): string[] {
    const end = this.peer.process?.exitCode ?? this.peer.process?.signalCode ?? undefined
    if (end === undefined) return []
    const lines = textOf(logOf(this.peer), 'utf8').trimEnd().split('\n').slice(-20)
    return [`its peer has ended with ${end}`, ...lines.map((line) => line.slice(0, 300))]
  }
}

/** The state of the newest merge of each disk in a folder; undefined for a disk that has had none. */
export function layersIn(folder: DiskFolder | undefined): (Layers | undefined)[] {
  const text = folder === undefined ? '' : textOf(join(folder.path, 'disks.json'), 'utf8')
  return text === ''
    ? []
    : (JSON.parse(text) as { disks: { layers?: Layers }[] }).disks.map(({ layers }) => layers)
}

function storeSettings({ checkout, store }: HostPlan, tier: Tier, keyFile: string): object {
  // Release 0.2.0 and earlier ones refuse the keys of the thresholds.
  const hasThresholds = textOf(join(checkout, 'docs/reference/config.md'), 'utf8').includes(
    'store.mergeAfter',
  )
  return {
    ...(hasThresholds && tier.settings),
    ...(store === 'encrypted' && { keyFiles: [keyFile] }),
    ...(store === 'in its pool' && { pool: 'bulk' }),
  }
}
