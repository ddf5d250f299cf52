/**
 * Two real peers and two disks with the same incompressible data. The host `quay` runs a VM, and has its data folder on the benchmark's
 * device, beside a plain qcow2 file in a QEMU of its own. `heron` holds the VM's replica. It stands for another machine, so it keeps its
 * data in memory and runs with the lowest priority.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { textOf } from '../../../node/base/files.ts'
import { programsOf } from '../../../node/drivers/common/tools.ts'
import type { PointView } from '../../../node/rpc/operations/points.ts'
import type { VmView } from '../../../node/rpc/views.ts'
import { killGuests, Mesh, must, names, type Peer, until } from '../../e2e/support.ts'
import { buildGuestImage } from '../../guest/guest.ts'
import { onExit } from '../../lab/lab.ts'
import { run } from '../../lab/namespaces.ts'
import { Device } from './device.ts'
import { Load } from './load.ts'
import { Timeline } from './timeline.ts'

const MIB = 1024 ** 2
const QEMU = 'qemu-system-x86_64'
const LIMIT_MS = 900_000
/** The device holds both disks, overlays and points, and must have so much to spare that no merge is urgent. */
const DEVICE_PER_DATA = 12
/** The instructions `cli`, `hlt` and a jump back. The guest takes no CPU time and writes nothing. */
const HALT = Buffer.from([0xfa, 0xf4, 0xeb, 0xfd])
const TICKS_PER_SECOND = 100

export class Scene implements AsyncDisposable {
  device!: Device
  ours!: Load
  plain!: Load
  timeline!: Timeline
  readonly #mesh = new Mesh()
  readonly #memory = mkdtempSync('/dev/shm/godwit-disk-')
  readonly #print: (line: string) => void
  /** What is closed after the peers and guests have ended. */
  readonly #parts = new DisposableStack()
  #host!: Peer
  #holder!: Peer
  #vm = ''
  #plainQemu: ChildProcess | undefined

  private constructor(print: (line: string) => void) {
    this.#print = print
    // After a signal a guest would outlive its peer, and the holder's data would keep gigabytes of memory.
    const forget = onExit(() => {
      const pids = this.#mesh.peers.flatMap((peer) => processesFrom(peer.process?.pid)).map(({ pid }) => pid)
      spawnSync('kill', ['-KILL', ...pids.map(String)])
      this.#plainQemu?.kill('SIGKILL')
      for (const folder of [this.#memory, this.#mesh.folder])
        spawnSync('rm', ['-rf', '--one-file-system', folder])
    })
    this.#parts.defer(forget)
    this.#parts.defer(() => rmSync(this.#memory, { recursive: true, force: true }))
  }

  /** @param keptIn A folder that keeps the device's file for the next run. */
  static async open(mib: number, keptIn: string | undefined, print: (line: string) => void): Promise<Scene> {
    const scene = new Scene(print)
    try {
      await scene.#build(mib, keptIn)
      return scene
    } catch (error) {
      await scene[Symbol.asyncDispose]()
      throw error
    }
  }

  async #build(mib: number, keptIn: string | undefined): Promise<void> {
    const { folder } = this.#mesh
    const data = join(this.#memory, 'data.raw')
    const file = join(keptIn ?? folder, `device-${mib}.raw`)
    this.device = this.#own(await Device.make(file, DEVICE_PER_DATA * mib, join(folder, 'device')))
    await Promise.all([writeData(data, mib), this.#formMesh()])
    await this.#type(`image import data ${data}`)
    await this.#type('vm create db --image data --memory 32MiB --host quay --timeout 15m')
    this.#vm = ((await this.#mesh.ask<VmView[]>(this.#host, 'vm.list'))[0] as VmView).id
    await this.#startPlain(data)
    rmSync(data)
    await until('the host to hold the data once', () => this.#holdsDataOnce(mib), LIMIT_MS)
    this.ours = this.#own(await Load.attach(join(folder, 'ours.sock'), join(folder, 'ours')))
    this.timeline = new Timeline(this.#disks, () => this.cpuSeconds().host)
  }

  async #formMesh(): Promise<void> {
    const mesh = this.#mesh
    const programs = join(mesh.folder, 'programs')
    mkdirSync(programs)
    writeFileSync(join(programs, QEMU), qemuWrapper(join(mesh.folder, 'ours.sock')), { mode: 0o755 })
    this.#host = await mesh.peer('quay', 'harbour', {
      driver: 'tcg',
      folder: join(this.device.folder, 'quay'),
      prefix: ['env', `PATH=${programs}:${process.env['PATH']}`],
    })
    this.#holder = await mesh.peer('heron', 'hill', {
      folder: join(this.#memory, 'heron'),
      // A peer raises its own priority, which it must not be able to do here.
      prefix: ['setpriv', '--bounding-set', '-sys_nice', '--inh-caps', '-sys_nice', 'chrt', '--idle', '0'],
    })
    await mesh.form(this.#host, this.#holder)
  }

  async #startPlain(data: string): Promise<void> {
    const path = join(this.device.folder, 'plain.qcow2')
    const monitor = join(this.#mesh.folder, 'plain.sock')
    await run([`qemu-img convert -t none -f raw -O qcow2 '${data}' '${path}'`], LIMIT_MS)
    const node = `driver=qcow2,node-name=disk0,file.driver=file,file.filename=${path},cache.direct=on`
    const args = ['-machine', 'none', '-nodefaults', '-display', 'none', '-blockdev', node]
    this.#plainQemu = spawn(QEMU, [...args, '-qmp', `unix:${monitor},server=on,wait=off`], {
      stdio: 'ignore',
    })
    await until('the QEMU of the plain file', () => existsSync(monitor))
    this.plain = this.#own(await Load.attach(monitor, join(this.#mesh.folder, 'plain')))
  }

  /** After an import the host writes the VM's base, and then deletes the same data from its chunk store. */
  async #holdsDataOnce(mib: number): Promise<boolean> {
    await sleep(1_000)
    const kibIn = async (part: string): Promise<number> =>
      Number.parseInt(await run([`du -sk '${join(this.#host.folder, part)}' 2>/dev/null || true`]))
    return (await kibIn('chunks')) < 0.05 * 1_024 * mib && (await kibIn('disks')) > 0.9 * 1_024 * mib
  }

  /** Drops the files of the VM's disk from the page cache. The plain file is never there. */
  async dropCaches(): Promise<void> {
    const files = `find '${join(this.#host.folder, 'disks')}' -type f`
    await run([`${files} -exec dd if={} iflag=nocache count=0 status=none ';'`], LIMIT_MS)
  }

  /** From here on the host makes a point at this interval, and sends it to the holder. */
  async protect(everySeconds: number): Promise<void> {
    await this.#type(`vm protect db --replica heron --rpo ${3 * everySeconds}s`)
    await this.replicaAfter(0)
  }

  /** Waits until the holder has a point that was made after this time. It asks the holder, whose CPU time is not judged. */
  async replicaAfter(atMs: number, signal?: AbortSignal): Promise<PointView | undefined> {
    let found: PointView | undefined
    const isThere = async (): Promise<boolean> => {
      await sleep(2_000)
      const listed = await this.#mesh.try<{ points: PointView[] }>(this.#holder, 'point.list', {
        name: this.#vm,
      })
      const points = listed.ok ? listed.value.points : []
      found = points.findLast(({ at, holders }) => holders.includes('heron') && Date.parse(at) > atMs)
      return found !== undefined || signal?.aborted === true
    }
    await until('a replica', isThere, LIMIT_MS)
    return found
  }

  /** Ends the host, so that the holder can use only what it has, and compares its newest replica with the disk. */
  async checkReplica(): Promise<void> {
    const [point, wanted] = await Promise.all([this.replicaAfter(Date.now()), this.ours.hash()])
    this.timeline.close()
    await this.#mesh.kill(this.#host)
    await killGuests(this.#host)
    const folder = join(this.#memory, 'export')
    await this.#type(`vm export ${this.#vm} ${folder} --point ${point?.id} --format raw`, this.#holder)
    const disk = readdirSync(folder).find((name) => name.endsWith('.raw'))
    const found = await run([`sha1sum '${folder}/${disk}'`], LIMIT_MS)
    if (!found.startsWith(wanted)) throw new Error('the replica differs from the disk')
    this.#print('the replica equals the disk')
  }

  /** The CPU time so far. That of a peer includes its threads and child processes, except for the guest's QEMU. */
  cpuSeconds(): { host: number; holder: number; qemu: number } {
    const ofHost = processesFrom(this.#host.process?.pid)
    const sum = (processes: readonly Counted[]): number =>
      processes.reduce((seconds, each) => seconds + each.seconds, 0)
    return {
      host: sum(ofHost.filter(({ name }) => !name.startsWith('qemu-system'))),
      qemu: sum(ofHost.filter(({ name }) => name.startsWith('qemu-system'))),
      holder: sum(processesFrom(this.#holder.process?.pid)),
    }
  }

  get #disks(): string {
    return join(this.#host.folder, 'disks', 'vms', this.#vm)
  }

  async #type(line: string, peer = this.#host): Promise<void> {
    must(await this.#mesh.godwit(peer, line.split(' '), { limitMs: LIMIT_MS }))
    this.#print(line)
  }

  #own<T extends { close(): void }>(part: T): T {
    return this.#parts.adopt(part, () => part.close())
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.timeline?.close()
    this.#plainQemu?.kill('SIGKILL')
    return this.#mesh.close(async () => this.#parts.dispose())
  }
}

async function writeData(path: string, mib: number): Promise<void> {
  await buildGuestImage(path, { bytes: mib * MIB, randomBytes: mib * MIB, seed: 1 })
  await using file = await open(path, 'r+')
  await file.write(HALT, 0, HALT.length, 0)
}

/**
 * A script that the host runs in place of QEMU. It adds a second monitor, and lets the guest's device share its disk with the load. To
 * mount a file, QEMU must run as root and without its sandbox. The script fails for other users, so the host leaves QEMU root.
 */
const qemuWrapper = (monitor: string): string => `#!/bin/sh
[ "$(id -u)" = 0 ] || exit 1
case "$*" in *guest=db*) ;; *) exec ${programsOf(QEMU)[0]} "$@" ;; esac
for argument; do
  shift
  [ "$previous" = -sandbox ] && set -- "$@" off || set -- "$@" "$argument"
  previous=$argument
done
exec ${programsOf(QEMU)[0]} "$@" -global virtio-blk-device.share-rw=on -qmp unix:${monitor},server=on,wait=off
`

type Counted = { readonly pid: number; readonly name: string; readonly seconds: number }

/** A process and its descendants. The time of each includes that of its children that have ended. */
function processesFrom(pid: number | undefined): Counted[] {
  const [, name, rest] = /\((.*)\) (.*)/.exec(textOf(`/proc/${pid}/stat`, 'latin1')) ?? []
  if (pid === undefined || name === undefined || rest === undefined) return []
  const ticks = rest.split(' ').slice(11, 15)
  const seconds = ticks.reduce((sum, each) => sum + Number(each), 0) / TICKS_PER_SECOND
  const children = names(`/proc/${pid}/task`)
    .flatMap((task) => textOf(`/proc/${pid}/task/${task}/children`, 'latin1').split(' '))
    .filter((child) => child !== '')
  return [{ pid, name, seconds }, ...children.flatMap((child) => processesFrom(Number(child)))]
}
