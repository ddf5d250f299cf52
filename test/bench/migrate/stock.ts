/**
 * Stock QEMU moves a running guest with its disk, from one network namespace to another over a slow link. In two forms:
 *
 * - `usual`, as libvirt and Proxmox drive it: `blockdev-mirror` of the whole disk, then the memory as it is.
 * - `best`: the destination has the disk's base, so that only what the guest has written is mirrored; the memory crosses over
 *   several connections, compressed with zstd.
 * - `best with TLS`: the same, with disk and memory encrypted with AES.
 *
 * Of a guest that writes to its memory, something is always left. So the allowed downtime doubles as in Proxmox: whenever there was
 * more left than before for the sixth time.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { commandLine } from '../../../node/drivers/qemu/command-line.ts'
import { machineFolder } from '../../../node/drivers/common/machine-folder.ts'
import { createMachineFiles } from '../../../node/drivers/qemu/machine-files.ts'
import { addKey } from '../../../node/drivers/qemu/pairing/copy-address.ts'
import { connectQmp, type Qmp } from '../../../node/drivers/qemu/qmp.ts'
import { until } from '../../e2e/support.ts'
import type { Lab } from '../../lab/lab.ts'
import { machineConfig } from '../../node/drivers/qemu/machines.ts'
import { type Beats, watch } from './beats-reader.ts'
import { cpuSeconds } from './cpu-seconds.ts'
import { diskOn, type Guest, untilReady } from './guests.ts'
import { linkBytes } from './link-bytes.ts'

type Form = 'usual' | 'best' | 'best with TLS'
export type StockMove = {
  readonly seconds: number
  readonly cpuSeconds: number
  readonly wireBytes: number
  /** It was stopped after LIMIT_MS: its figures are lower bounds. */
  readonly isBound: boolean
  /** Of the guest, seen from outside; undefined when it was stopped. */
  readonly beats: Beats | undefined
}
export type Stock = {
  move(form: Form): Promise<StockMove>
  close(): Promise<void>
}

const LIMIT_MS = 10 * 60_000
const MIGRATION_PORT = '4900'
const DISK_PORT = '4901'
/** Proxmox's values. */
const BANDWIDTH = 16 * 1024 ** 3
const DOWNTIME_MS = 100
const STALLS_MAX = 5
/** The guest beats at the destination. */
const BEAT_MS = 60_000
/** So that its first beats there are seen before it is ended. */
const AFTER_MS = 3_000
const CHANNELS = 4
const KEY = 'key'
const AES = 'NORMAL:-CIPHER-ALL:+AES-128-GCM'
const tlsOf = (form: Form): object => (form === 'best with TLS' ? { 'tls-creds': KEY } : {})

type Qemu = { readonly qmp: Qmp; readonly serialLog: string; end(): Promise<void> }
type Ram = { readonly transferred: number; readonly remaining: number }
type Migration = { readonly status: string; readonly ram?: Ram }

/** Starts the guest at `origin`, and waits until it is ready. */
export async function openStock(guest: Guest, lab: Lab, folder: string): Promise<Stock> {
  const disk = join(folder, 'source.qcow2')
  mkdirSync(folder)
  await diskOn(guest.image, disk)
  const source = await start('origin', disk)
  const { qmp } = source
  await untilReady(guest, source.serialLog)

  async function start(site: string, path: string, more: readonly string[] = []): Promise<Qemu> {
    const machine = machineConfig({
      disks: [{ path, format: 'qcow2' }],
      spec: {
        memoryMiB: guest.memoryMiB,
        machine: 2,
        ...(guest.userData !== undefined && { cloudInit: { userData: guest.userData } }),
      },
    })
    const root = join(folder, site)
    rmSync(root, { recursive: true, force: true })
    const files = machineFolder(root, machine.vm)
    mkdirSync(files.path, { recursive: true })
    const paths = await createMachineFiles(files, machine)
    const [command, ...prefix] = [...lab.exec(site, 'host'), 'qemu-system-x86_64']
    const child = spawn(command, [...prefix, ...commandLine(machine, paths, 'tcg'), ...more], {
      stdio: ['ignore', 'inherit', 'inherit'],
    })
    // QEMU opens it after it listens for QMP.
    await until('QEMU to start', () => existsSync(paths.serialLog) || hasEnded(child))
    const control = await connectQmp(paths.qmp, site)
    return {
      qmp: control,
      serialLog: paths.serialLog,
      async end() {
        control.close()
        child.kill('SIGKILL')
        await until('QEMU to end', () => hasEnded(child))
      },
    }
  }

  async function move(form: Form): Promise<StockMove> {
    const target = join(folder, 'destination.qcow2')
    rmSync(target, { force: true })
    if (form !== 'usual') await diskOn(guest.image, target)
    else await emptyLike(disk, target)
    const destination = await start('hill', target, ['-S', '-incoming', 'defer'])
    const host = lab.address('hill', 'host')
    const seen = await watch(guest, [source.serialLog, destination.serialLog])
    const before = await linkBytes(lab)
    const startedMs = performance.now()
    const cpuBefore = cpuSeconds()
    const deadlineMs = startedMs + LIMIT_MS
    try {
      await prepare([qmp, destination.qmp], form, folder)
      await mirror(host, destination.qmp, form, deadlineMs)
      await carry(host, destination.qmp, deadlineMs)
      const seconds = (performance.now() - startedMs) / 1_000
      const cpu = cpuSeconds() - cpuBefore
      const wireBytes = (await linkBytes(lab)) - before
      await seen.moved(BEAT_MS)
      await sleep(AFTER_MS)
      return { seconds, cpuSeconds: cpu, wireBytes, isBound: false, beats: await seen.end() }
    } catch (error) {
      if (!(error instanceof TooLong)) throw error
      const wireBytes = (await linkBytes(lab)) - before
      await withdraw(qmp)
      return {
        seconds: LIMIT_MS / 1_000,
        cpuSeconds: cpuSeconds() - cpuBefore,
        wireBytes,
        isBound: true,
        beats: undefined,
      }
    } finally {
      seen.kill()
      await destination.end()
      // After a migration it is paused. It goes on here, as if there had been none.
      await qmp.execute('cont')
    }
  }

  /** Copies the disk, and what the guest writes meanwhile, until both are the same. They stay so until the guest is paused. */
  async function mirror(host: string, there: Qmp, form: Form, deadlineMs: number): Promise<void> {
    const server = { type: 'inet', host, port: DISK_PORT }
    await there.execute('nbd-server-start', {
      addr: { type: 'inet', data: { host, port: DISK_PORT } },
      ...tlsOf(form),
    })
    await there.execute('block-export-add', {
      type: 'nbd',
      id: 'disk0',
      'node-name': 'disk0',
      name: 'disk0',
      writable: true,
    })
    await qmp.execute('blockdev-add', {
      driver: 'raw',
      'node-name': 'target',
      file: { driver: 'nbd', server, export: 'disk0', ...tlsOf(form) },
    })
    await qmp.execute('blockdev-mirror', {
      'job-id': 'mirror',
      device: 'disk0',
      target: 'target',
      sync: form !== 'usual' ? 'top' : 'full',
      'auto-dismiss': false,
    })
    await reach(async () => (await jobStatus(qmp)) === 'ready', deadlineMs)
  }

  async function carry(host: string, there: Qmp, deadlineMs: number): Promise<void> {
    const uri = `tcp:${host}:${MIGRATION_PORT}`
    await there.execute('migrate-incoming', { uri })
    await qmp.execute('migrate', { uri })
    const patience = new Patience()
    await reach(async () => {
      const { status, ram } = (await qmp.execute('query-migrate')) as Migration
      if (status === 'failed') throw new Error('the migration has failed')
      const downtimeMs = status === 'active' && ram !== undefined ? patience.next(ram) : undefined
      if (downtimeMs !== undefined)
        await qmp.execute('migrate-set-parameters', { 'downtime-limit': downtimeMs })
      return status === 'pre-switchover'
    }, deadlineMs)
    await endMirror(qmp, false)
    await qmp.execute('migrate-continue', { state: 'pre-switchover' })
    await reach(
      async () => ((await there.execute('query-status')) as Migration).status !== 'inmigrate',
      Infinity,
    )
    await there.execute('block-export-del', { id: 'disk0', mode: 'hard' })
    await there.execute('nbd-server-stop')
    await there.execute('cont')
    await reach(
      async () => ((await qmp.execute('query-migrate')) as Migration).status === 'completed',
      Infinity,
    )
  }

  return { move, close: () => source.end() }
}

/** How long a pause Proxmox allows, from what it sees each second, and ten times a second once little is left. */
class Patience {
  #downtimeMs = DOWNTIME_MS
  #askedMs = performance.now()
  #everyMs = 1_000
  #looks = 0
  #stalls = 0
  #last = { transferred: 0, remaining: Infinity }

  /** @returns The allowed downtime when it grows. */
  next({ transferred, remaining }: Ram): number | undefined {
    if (performance.now() < this.#askedMs + this.#everyMs) return undefined
    this.#askedMs = performance.now()
    this.#looks += 1
    const last = this.#last
    if (transferred === last.transferred) return undefined
    if (remaining < last.transferred / this.#looks) this.#everyMs = 100
    if (remaining > last.remaining || remaining === 0) this.#stalls += 1
    this.#last = { transferred, remaining }
    if (this.#stalls <= STALLS_MAX) return undefined
    this.#stalls = 0
    return (this.#downtimeMs *= 2)
  }
}

/** It has taken LIMIT_MS. */
class TooLong extends Error {}

const POLL_MS = 5

async function reach(holds: () => Promise<boolean>, deadlineMs: number): Promise<void> {
  while (!(await holds())) {
    if (performance.now() > deadlineMs) throw new TooLong()
    await sleep(POLL_MS)
  }
}

/** Both ends need the same. */
async function prepare(ends: readonly Qmp[], form: Form, folder: string): Promise<void> {
  const key = randomBytes(32).toString('hex')
  const isBest = form !== 'usual'
  const capabilities = Object.entries({
    'pause-before-switchover': true,
    'late-block-activate': true,
    multifd: isBest,
  }).map(([capability, state]) => ({ capability, state }))
  for (const [at, qmp] of ends.entries()) {
    await qmp.execute('migrate-set-parameters', { 'tls-creds': '' })
    const creds = { id: KEY, key, endpoint: at === 0 ? 'client' : 'server', priority: AES } as const
    if (form === 'best with TLS') await addKey(qmp, creds, { folder, user: undefined })
    await qmp.execute('migrate-set-capabilities', { capabilities })
    await qmp.execute('migrate-set-parameters', {
      'max-bandwidth': BANDWIDTH,
      'downtime-limit': DOWNTIME_MS,
      ...tlsOf(form),
      ...(isBest && { 'multifd-channels': CHANNELS, 'multifd-compression': 'zstd' }),
    })
  }
}

async function jobStatus(qmp: Qmp): Promise<string | undefined> {
  const [job] = (await qmp.execute('query-jobs')) as { status: string; error?: string }[]
  if (job?.error !== undefined) throw new Error(`the disk's copy has failed: ${job.error}`)
  return job?.status
}

/** @param force Also when the copies differ. */
async function endMirror(qmp: Qmp, force: boolean): Promise<void> {
  await qmp.execute('block-job-cancel', { device: 'mirror', force })
  await reach(async () => (await status()) === 'concluded', Infinity)
  await qmp.execute('job-dismiss', { id: 'mirror' })
  await qmp.execute('blockdev-del', { 'node-name': 'target' })

  async function status(): Promise<string | undefined> {
    const [job] = (await qmp.execute('query-jobs')) as { status: string }[]
    return job?.status
  }
}

/** The guest runs on here. */
async function withdraw(qmp: Qmp): Promise<void> {
  await qmp.execute('migrate_cancel')
  await reach(
    async () =>
      !/active|cancelling|setup|switchover/.test(
        ((await qmp.execute('query-migrate')) as Migration).status ?? '',
      ),
    Infinity,
  )
  await endMirror(qmp, true)
}

const hasEnded = ({ exitCode, signalCode }: ChildProcess): boolean => exitCode !== null || signalCode !== null

/** An empty disk of that size. */
async function emptyLike(path: string, target: string): Promise<void> {
  const run = promisify(execFile)
  const { stdout } = await run('qemu-img', ['info', '-U', '--output=json', path])
  const size = (JSON.parse(stdout) as { 'virtual-size': number })['virtual-size']
  await run('qemu-img', ['create', '-q', '-f', 'qcow2', target, String(size)])
}
