/**
 * Controls one running container. The supervisor's folder has the container's mounts, its namespaces and a pipe for
 * commands. The storage daemon is reached through QMP.
 *
 * Invariant: outside a hold (hold.ts) its processes are frozen only while it is reported as paused.
 */
import { constants, existsSync } from 'node:fs'
import { readlink, writeFile } from 'node:fs/promises'
import type { Life } from '../../vm/boot-trial.ts'
import type { Socket } from 'node:net'
import { basename, join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { textOf } from '../../base/files.ts'
import { isAlive } from '../../base/processes.ts'
import { slotted } from '../../vm/disk-slots.ts'
import { isImageOf } from '../../vm/runtimes.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { qemuFailure, wrongState } from '../common/failures.ts'
import {
  changeRecord,
  type MachineFolder,
  type MachineRecord,
  type Processes,
} from '../common/machine-folder.ts'
import { poll, turns, waitFor } from '../common/waits.ts'
import type { Machine, MachineUsage } from '../guests.ts'
import type { Preempt } from '../qemu/disks/captures/capture-turns.ts'
import { releaseDisks, type RunningGuest } from '../qemu/disks/captures/frozen-disks.ts'
import { GuestProcess } from '../qemu/guest-process.ts'
import { ServedDisks } from '../qemu/disks/files/served-disks.ts'
import type { LoopbackGuard } from '../common/loopback-guard.ts'
import { followDevices } from './shared-devices.ts'
import { freeze, killGroups, oomKillsIn, thaw, usageIn } from './groups.ts'
import { hold } from './hold.ts'
import { checkRoom, isFull } from './room.ts'
import { bundleOf, HOME } from './runc-config.ts'
import { foldersOf } from '../../vm/host-offers.ts'
import { runProgram } from '../../base/program.ts'

/** The time that the supervisor gets for a kill or a reset. A kill flushes the container's cached writes. */
const ORDER_MS = 20_000
/** The timeout of a sync. `vm cp` may leave gigabytes in the cache of a slow disk. */
const SYNC_MS = 1_800_000
const SECTOR_BYTES = 512

export const homeOf = ({ guest }: Processes): string => `/proc/${guest.pid}/root${HOME}`

type ContainerParts = {
  readonly folder: MachineFolder
  readonly record: MachineRecord
  readonly processes: Processes
  /** A folder on the file system that holds the container's disks, for checking free space. */
  readonly disksFolder: string
  readonly onChange: (machine: Machine) => void
  readonly loopback?: LoopbackGuard | undefined
  /** Is called when Linux has killed a process of the container for lack of memory. */
  readonly onOutOfMemory?: () => void
}

export class Container {
  readonly process: GuestProcess
  readonly home: string
  readonly pid: number
  /** Whether the container mounts a folder of the host. */
  readonly hasHostFolder: boolean
  /** The open connections to the container. They are closed when it ends, because they would otherwise hang. */
  readonly sockets = new Set<Socket>()
  /** Why this peer has killed the container, if it has. */
  fault: string | undefined
  /** The devices of the host that the container shares, and that are unplugged. */
  absentDevices: readonly string[] = []
  #terms: ContainerParts
  #oomKills = 0
  readonly #groups: readonly string[]
  readonly #slots: readonly number[]
  /** The mount points of the container's writable disks. */
  readonly #mounts: readonly string[]
  readonly #served: ServedDisks
  readonly #inTurn = turns()
  #paused: 'operator' | 'disk-full' | undefined
  #isEnding = false
  /**
   * Whether the storage daemon has been cleaned up. A capture by an earlier process of this peer may have left its
   * copies there.
   */
  #isReleased = false
  #user: string | undefined
  #preempt: Preempt | undefined

  constructor(terms: ContainerParts) {
    const { folder, processes, record } = (this.#terms = terms)
    this.home = homeOf(processes)
    this.pid = processes.guest.pid
    this.#groups = record.groups ?? []
    const spec = specOf({ spec: record.spec ?? '' })
    this.hasHostFolder = foldersOf(spec).length > 0
    this.#slots = slotted(spec).map(({ slot }) => slot)
    this.#mounts = slotted(spec).flatMap((disk) =>
      isImageOf(spec, disk) ? [] : join(this.home, `disks/${disk.slot}`),
    )
    this.#paused = record.paused && 'operator'
    this.#served = new ServedDisks(record)
    this.process = new GuestProcess(folder, record, processes, {
      beforeConnecting: () => this.#served.serve().catch(() => {}),
      check: () => this.#inTurn(() => this.#check()).catch(() => {}),
      runStateChanged() {},
      unwatched: () => {
        this.#served.close()
        for (const socket of this.sockets) socket.destroy()
      },
    })
  }

  describe(): Machine {
    const { epoch, spec, vm } = this.#terms.record
    const paused = this.#paused
    const loopbackOpen = this.#terms.loopback?.whyOpen(this.#terms.record)
    return {
      vm,
      epoch,
      pid: this.pid,
      state: paused ? 'paused' : 'running',
      ...(paused && { paused }),
      ...(spec && { spec }),
      ...(loopbackOpen && { loopbackOpen }),
    }
  }

  async #check(): Promise<void> {
    const { qmp } = this.process
    if (this.#isEnding || qmp === undefined) return
    const isFullNow = await isFull(this.#terms.disksFolder, this.#paused === 'disk-full')
    for (const slot of this.#slots)
      if (Number(textOf(`/sys/fs/ext4/${await this.#deviceOf(slot)}/errors_count`, 'utf8')) > 0) {
        this.fault = `the file system of disk ${slot} has failed${isFullNow ? ", because its host's disk is full" : ''}; its next start checks it`
        return void this.kill().catch(() => {})
      }
    const oomKills = oomKillsIn(this.#groups)
    if (oomKills > this.#oomKills) this.#terms.onOutOfMemory?.()
    this.#oomKills = oomKills
    const { absent, renumbered } = followDevices(this.home, this.#terms.record.sharedDevices ?? [])
    this.absentDevices = absent
    if (renumbered.length > 0 && this.#paused === undefined) {
      this.fault = `its device ${renumbered.join(', ')} was plugged in again, so it restarts`
      await this.#order('stop')
    }
    await this.#setPaused(this.#paused === 'operator' ? 'operator' : isFullNow ? 'disk-full' : undefined)
    if (this.#user !== undefined) return
    if (!this.#isReleased) await releaseDisks(qmp)
    this.#isReleased = true
    await this.#served.switch(qmp)
  }

  #deviceOf(slot: number): Promise<string> {
    return readlink(join(this.home, `device${slot}`)).then(basename, () => 'none')
  }

  async #setPaused(paused: 'operator' | 'disk-full' | undefined): Promise<void> {
    const { folder, onChange, record } = this.#terms
    if (paused === undefined) thaw(this.#groups)
    else if (!(await freeze(this.#groups)))
      throw qemuFailure(record.name, 'its processes cannot be frozen now')
    if (paused === this.#paused) return
    if ([paused, this.#paused].includes('operator'))
      await changeRecord(folder, { ...record, paused: paused === 'operator' ? paused : undefined })
    this.#paused = paused
    onChange(this.describe())
  }

  /** Records the spec of the running container, after the rules of its NICs have changed. */
  noteSpec(spec: string): Promise<Machine> {
    return this.#inTurn(async () => {
      const record = {
        ...this.#terms.record,
        spec,
        paused: this.#paused === 'operator' ? this.#paused : undefined,
      }
      await changeRecord(this.#terms.folder, record)
      this.#terms = { ...this.#terms, record }
      return this.describe()
    })
  }

  pause(): Promise<void> {
    return this.#inTurn(() => this.#setPaused('operator'))
  }

  async resume(): Promise<void> {
    if (this.#paused !== undefined) await checkRoom(this.#terms.disksFolder)
    await this.#inTurn(() => this.#setPaused(undefined))
  }

  /** The sign of life of a container is its own process, whose end also ends the container. */
  life(): Life {
    const boot = `${this.#terms.record.startedAt} ${this.#init().trim()}`
    return { boot, ...(this.#paused === undefined && { sign: 'process' }) }
  }

  /** Restarts the container's command, and keeps its mounts and NICs. */
  reset(): Promise<void> {
    const { name } = this.#terms.record
    return this.#inTurn(async () => {
      const before = this.#init()
      await this.#order('reset')
      await this.#setPaused(undefined)
      await waitFor(`the reset of ${name}`, ORDER_MS, async () => {
        if (await this.#hasEnded()) throw qemuFailure(name, 'it has not started again')
        return ![before, ''].includes(this.#init())
      })
    })
  }

  async powerOff(graceMs: number): Promise<void> {
    await this.#preempt?.('its shutdown')
    await this.#inTurn(async () => {
      await this.#setPaused(undefined)
      this.#isEnding = true
    })
    // The command to the container's supervisor is retried, because a supervisor that an earlier process of this peer
    // has started may not accept commands yet.
    let isSent = false
    await waitFor(`the shutdown of ${this.#terms.record.name}`, graceMs, async () => {
      isSent ||= await this.#order('stop')
      return this.#hasEnded()
    }).finally(() => (this.#isEnding = false))
  }

  /** Kills the container's processes. The supervisor then unmounts the disks, and is killed itself only if that hangs. */
  async kill(): Promise<void> {
    this.#isEnding = true
    const isSent = await this.#order('kill')
    killGroups(this.#groups)
    if (isSent) await poll(ORDER_MS, () => this.#hasEnded())
    await this.process.kill()
  }

  async #order(word: 'kill' | 'reset' | 'stop'): Promise<boolean> {
    if (await this.#hasEnded()) return false
    const flag = constants.O_WRONLY | constants.O_NONBLOCK
    return writeFile(join(this.home, 'orders'), `${word}\n`, { flag }).then(
      () => true,
      () => false,
    )
  }

  async #hasEnded(): Promise<boolean> {
    return !(await isAlive(this.#terms.processes.guest))
  }

  /** Returns the pid of the container's first process, in the supervisor's PID namespace. */
  #init(): string {
    return textOf(join(this.home, 'started'), 'utf8')
  }

  /** Returns the root folder, the user and the variables of the main container or of a sidecar. */
  memberNamed(sidecar: string | undefined): {
    root: string
    user: { uid: number; gid: number }
    env: string[]
  } {
    const bundle = join(this.home, bundleOf(sidecar))
    const root = `/proc/${this.pid}/root/proc/${Number(textOf(join(bundle, 'init')))}/root`
    if (!existsSync(root)) throw wrongState(sidecar ?? this.#terms.record.name, 'stopped', 'reached')
    const { process } = JSON.parse(textOf(join(bundle, 'config.json'), 'utf8')) as {
      process: { user: never; env: string[] }
    }
    return { root, user: process.user, env: process.env }
  }

  async sync(): Promise<void> {
    await runProgram(['sync', '--file-system', ...this.#mounts], { timeoutMs: SYNC_MS }).catch(() => {
      throw qemuFailure(this.#terms.record.name, 'its disks cannot be written')
    })
  }

  async usage(): Promise<MachineUsage> {
    const devices = await Promise.all(this.#slots.map((slot) => this.#deviceOf(slot)))
    const disks = devices.map((device) => textOf(`/sys/block/${device}/stat`, 'utf8'))
    const cards =
      textOf(`/proc/${this.pid}/root/proc/${this.#init()}/net/dev`, 'utf8').match(/(?<=\beth\d+:).*/g) ?? []
    const sumOf = (rows: readonly string[], column: number): number =>
      rows.reduce((sum, row) => sum + Number(row.trim().split(/\s+/)[column] ?? 0), 0)
    return {
      vm: this.#terms.record.vm,
      ...usageIn(this.#groups),
      diskReadBytes: sumOf(disks, 2) * SECTOR_BYTES,
      diskWrittenBytes: sumOf(disks, 6) * SECTOR_BYTES,
      ...(cards.length > 0 && { receivedBytes: sumOf(cards, 0), sentBytes: sumOf(cards, 8) }),
    }
  }

  /** Gives a capture access to the container's disks, or returns undefined if the container has ended. */
  async accessDisks(): Promise<RunningGuest | undefined> {
    const { folder, record } = this.#terms
    const { name } = record
    await this.process.isReady()
    const qmp = await this.#inTurn(async () => this.process.qmp)
    if (qmp === undefined && (await this.#hasEnded())) return undefined
    if (qmp === undefined) throw qemuFailure(name, 'its storage daemon does not answer')
    // A disk capture itself cleans up what earlier captures have left in the storage daemon.
    this.#isReleased = true
    return {
      qmp,
      name,
      socket: folder.socket('nbd'),
      memorySocket: folder.socket('memory'),
      engine: undefined,
      lend: async (path, open) => void (await open(path)),
      use: (by) => {
        if (this.#user !== undefined) throw new GodwitError({ code: 'BUSY', vm: name, by: this.#user })
        this.#user = by
        return () => (this.#user = undefined)
      },
      yields: (preempt) => {
        this.#preempt = preempt
        return () => (this.#preempt = undefined)
      },
      hold: (turn, work) =>
        this.#inTurn(() =>
          hold(
            { name, mounts: this.#mounts, groups: this.#groups, isPaused: this.#paused !== undefined },
            turn,
            work,
          ),
        ),
    }
  }
}
