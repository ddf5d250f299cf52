/** A machine with a real systemd (systemd-machine.ts) on which a peer is installed as the manual says, and its guests. */
import { copyFileSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { StatusView, VmView } from '../../node/rpc/views.ts'
import { buildGuestImage, heartbeats, type Heartbeat } from '../guest/guest.ts'
import { DROP_IN, type SystemdMachine } from './systemd-machine.ts'

const MIB = 1024 ** 2
/** No step takes longer, except on a machine that hangs. */
const STEP_MS = 40_000
const POLL_MS = 50
/** A guest that has counted this much is alive. It counts ten times a second. */
const COUNTS = 5
const PROJECT = join(import.meta.dirname, '../..')
/** Typed once, at `init`. */
const OPTIONS =
  '--name quay --listen /ip4/127.0.0.1/tcp/4710 --join-listen /ip4/127.0.0.1/tcp/4711 --no-mdns --driver tcg ' +
  '--cpus 2 --memory-mib 256 --disk-gib 4'

const CONFIG = 'etc/godwit/config.yaml'
const SECOND =
  '--name second --data-dir /var/lib/second --mark-dir /var/lib/second-marks --listen /ip4/127.0.0.1/tcp/4720 ' +
  '--http off --no-mdns --driver none'

type Life = { readonly peer: number; readonly restarts: number }

export class Host {
  readonly #machine: SystemdMachine
  /** Id of the VM `counter`. */
  vm = ''
  /** The file that `init` has written. */
  configuration = ''

  constructor(machine: SystemdMachine) {
    this.#machine = machine
  }

  /** Installs the unit as docs/reference/rules/hosts.md does. */
  install(): void {
    const { root } = this.#machine
    symlinkSync('/opt/godwit/node/godwit.js', join(root, 'usr/local/bin/godwit'))
    copyFileSync(join(PROJECT, 'node/godwit.service'), join(root, 'etc/systemd/system/godwit.service'))
    mkdirSync(join(root, 'etc/systemd/system/godwit.service.d'))
    writeFileSync(join(root, 'etc/systemd/system/godwit.service.d/node.conf'), DROP_IN)
  }

  /** Its options are kept, and `up` of the unit has none. */
  async found(): Promise<void> {
    await this.do('godwit', 'init', '--site', 'harbour', ...OPTIONS.split(' '))
    const options = await this.do('godwit', 'config', 'show', '-o', 'json')
    if (!options.includes('"tcg"')) throw new Error(`the options of init are lost: ${options}`)
    this.configuration = this.#file(CONFIG)
  }

  /** The disk that outlives a reboot has the data folder, and not /etc. */
  configure(text: string): void {
    mkdirSync(join(this.#machine.root, dirname(CONFIG)))
    writeFileSync(join(this.#machine.root, CONFIG), text)
  }

  /** Another peer of the mesh in the same machine, so that the first one can leave. */
  async joinedBySecond(): Promise<void> {
    await this.do('sh', '-c', `godwit token create --site hill --trusted -q | godwit join ${SECOND}`)
    const path = `--setenv=PATH=${/PATH=(.*)/.exec(DROP_IN)?.[1] ?? ''}`
    await this.do('systemd-run', '--unit', 'second', path, 'godwit', 'up', ...SECOND.split(' '))
    await until(
      'the second peer to be seen',
      async () => (await this.item<StatusView>('status')).peersAlive === 2,
    )
  }

  async do(...command: string[]): Promise<string> {
    const { code, out, err } = await this.#machine.run(command)
    if (code !== 0) throw new Error(`${command.join(' ')}: exit ${code}: ${err.trim()}`)
    return out
  }

  async item<T>(...command: string[]): Promise<T> {
    return (JSON.parse(await this.do('godwit', ...command, '-o', 'json')) as { item: T }).item
  }

  async ready(): Promise<void> {
    await until('the peer to be ready', async () => {
      const { code, out } = await this.#machine.run(['godwit', 'status', '-o', 'json'])
      return code === 0 && (JSON.parse(out) as { item: StatusView }).item.ready
    })
  }

  /** What `systemctl start` says is there: the very next command finds a peer that is ready. */
  async started(): Promise<void> {
    const { ready } = await this.item<StatusView>('status')
    if (!ready) throw new Error('the unit is active, and its peer is not ready')
  }

  async createGuest(): Promise<void> {
    await buildGuestImage(join(this.#machine.root, 'root/guest.raw'), {
      bytes: 64 * MIB,
      randomBytes: 2 * MIB,
      seed: 1,
    })
    await this.do('godwit', 'image', 'import', 'guest', '/root/guest.raw')
    this.vm = await this.create('counter')
    await this.counts()
  }

  /** @returns Its id. */
  async create(name: string, more: object = {}): Promise<string> {
    const spec = { name, cpus: 1, memoryMiB: 32, disks: [{ image: 'guest' }], ...more }
    writeFileSync(join(this.#machine.root, 'root/spec.yaml'), JSON.stringify(spec))
    return (await this.item<{ id: string }>('vm', 'create', '-f', '/root/spec.yaml')).id
  }

  async state(name = 'counter'): Promise<string> {
    const { items } = JSON.parse(await this.do('godwit', 'vm', 'list', '-o', 'json')) as { items: VmView[] }
    return items.find((each) => each.name === name)?.state ?? 'gone'
  }

  /** Everything that a guest has printed since its first boot. */
  heard(vm = this.vm): Heartbeat[] {
    const text = this.#file(`var/lib/godwit/machines/${vm}/serial.log`)
    return heartbeats(text.split('\n').slice(0, -1))
  }

  /** Waits until the guest has counted further. */
  async counts(vm = this.vm): Promise<number> {
    const newest = (): number => this.heard(vm).at(-1)?.count ?? 0
    const from = newest()
    await until('the guest to count', () => newest() >= from + COUNTS)
    return newest()
  }

  /** The ids of the guest's processes inside the machine, and the control group of each. */
  guest(): { pids: number[]; groups: string[] } {
    const [keeper, , guest] = this.#file(`var/lib/godwit/machines/${this.vm}/process`).split(' ').map(Number)
    const pids = [keeper ?? 0, guest ?? 0]
    return { pids, groups: pids.map((pid) => this.groupOf(pid)) }
  }

  /** Empty when there is no such process. */
  groupOf(pid: number): string {
    const line = this.#file(`proc/${pid}/cgroup`)
      .split('\n')
      .find((each) => each.startsWith('0::'))
    // From outside, a path starts with the machine's own group.
    return line === undefined ? '' : line.replace(/^0::(.*\/godwit-lab-\d+)?/, '')
  }

  /** The groups of guests below the group of the unit. */
  guestGroups(): string[] {
    try {
      return readdirSync(join(this.#machine.root, 'sys/fs/cgroup/system.slice/godwit.service'), {
        withFileTypes: true,
      }).flatMap((each) => (each.isDirectory() ? [each.name] : []))
    } catch {
      return []
    }
  }

  async life(): Promise<Life> {
    const text = await this.do('systemctl', 'show', '-p', 'MainPID', '-p', 'NRestarts', 'godwit')
    const shown = (name: string): number => Number(new RegExp(`^${name}=(\\d+)$`, 'm').exec(text)?.[1] ?? -1)
    return { peer: shown('MainPID'), restarts: shown('NRestarts') }
  }

  async active(unit = 'godwit'): Promise<string> {
    return (await this.#machine.run(['systemctl', 'is-active', unit])).out.trim()
  }

  async journal(): Promise<string> {
    return (await this.#machine.run(['journalctl', '--no-pager', '-n', '60'])).out
  }

  #file(path: string): string {
    try {
      return readFileSync(join(this.#machine.root, path), 'utf8')
    } catch {
      return ''
    }
  }
}

export async function until(
  what: string,
  holds: () => Promise<boolean> | boolean,
  withinMs = STEP_MS,
): Promise<void> {
  const end = performance.now() + withinMs
  while (!(await holds())) {
    if (performance.now() > end) throw new Error(`waited ${withinMs / 1_000} s for ${what}`)
    await sleep(POLL_MS)
  }
}
