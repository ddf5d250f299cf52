/**
 * Starts a guest. A VM that does not start has failed at one of these steps, in this order:
 *
 *   step                                                                       failure
 *   the host has what the spec needs (start-check.ts)                          TOOL_MISSING, or HYPERVISOR with the reason
 *   no keeper or guest of the VM is left from an earlier start                 ILLEGAL_STATE
 *   no QEMU process runs the VM from another data folder                       HYPERVISOR, with the process id
 *   no higher epoch of the VM was started on this host                         STALE
 *   its named devices are handed over (devices/)                               HYPERVISOR, with the reason
 *   the routers of its networks are ready (network-cards.ts)                   HYPERVISOR, with the reason
 *   the guest's files are given to its user (launch.ts)                        IO
 *   its NAT is kept from the host's loopback (../common/loopback-guard.ts)     none: the guest is reported as a problem
 *   the keeper starts QEMU, and QEMU answers within READY_MS                   HYPERVISOR, with QEMU's last message
 *
 * Invariant: when a start fails, it leaves no guest running and cannot launch one later, because its permit is revoked.
 */
import { randomUUID } from 'node:crypto'
import { mkdir } from 'node:fs/promises'
import { compareEpochs } from '../../../protocols/epoch.ts'
import type { Machine } from '../guests.ts'
import type { Taps } from '../network/taps.ts'
import { writeSpec } from '../../vm/spec/stored-spec.ts'
import { withoutUserData } from '../../vm/user-data/withheld-user-data.ts'
import { uuidOf } from '../../vm/uuid.ts'
import { makeGroup, removeGroup } from '../common/control-group.ts'
import { qemuFailure, staleEpoch, wrongState } from '../common/failures.ts'
import { Guest } from './guest.ts'
import type { Probed } from './probe.ts'
import { startFailure, startKeeper } from '../common/keeper.ts'
import { raiseOomScore } from './out-of-memory.ts'
import { launchOf } from './launch.ts'
import {
  closeRecord,
  newestEpoch,
  revokePermit,
  writeRecord,
  type MachineFolder,
} from '../common/machine-folder.ts'
import { markTpm } from './firmware/firmware-files.ts'
import { createMachineFiles } from './machine-files.ts'
import { runProgram } from '../../base/program.ts'
import { forwardsOf } from '../../vm/forwards.ts'
import { findProcess } from '../../base/processes.ts'
import { explained } from './start-messages.ts'
import type { Accelerator, QemuMachine } from './machine.ts'
import { BACKLOG } from '../common/tools.ts'
import { SYSTEMS } from './architectures.ts'
import { archOf } from '../../vm/hardware.ts'
import { bootsOnce } from './layouts/two.ts'
import { checkStart, type Offered } from './start-check.ts'
import type { LoopbackGuard } from '../common/loopback-guard.ts'
import type { Devices } from './devices/on-demand.ts'

/** The timeout for a new QEMU to answer on QMP. QEMU opens that socket before it initialises its devices. */
export const READY_MS = 15_000
/**
 * The time to wait for a machine's lock. After a guest has ended, its parent process (the keeper) normally releases the
 * lock within milliseconds.
 */
export const LOCK_SECONDS = 5

type StartOptions = Omit<Offered, 'devices'> & {
  readonly folder: MachineFolder
  readonly host: Probed
  readonly taps?: Taps | undefined
  readonly loopback?: LoopbackGuard | undefined
  readonly devices: Pick<Devices, 'check' | 'take'>
  /** Is called when the guest is paused or resumed. */
  readonly onChange: (machine: Machine) => void
  readonly lacksData?: ((base: string) => boolean) | undefined
  /** The id of the move that brings the guest's memory. If it is undefined, the guest boots. */
  readonly arrival: string | undefined
  /** Is called when this host cannot fully isolate the guest, with the missing protection and the reason. */
  readonly onLack: (what: string, why: string) => void
}

export async function startGuest(config: QemuMachine, options: StartOptions): Promise<Guest> {
  const { folder, host, lacksData, loopback, onChange, onLack, arrival: m } = options
  // A booting guest needs no hot-plugged devices: it gets all its memory and CPUs from the start.
  const { bootedFrom: _source, pluggedCpus: _cpus, pluggedMiB: _memory, ...whole } = config.spec
  const booting = { ...whole, ...(config.bootOnce === 'network' && { bootedFrom: config.bootOnce }) }
  const machine = m === undefined ? { ...config, spec: booting } : { ...config, bootOnce: undefined }
  const { vm, name, epoch } = machine
  await checkStart(machine.spec, host, options)
  const accelerator = host.accelerator as Accelerator
  const qemu = SYSTEMS[archOf(machine.spec)].program
  await mkdir(folder.path, { recursive: true, mode: 0o700 })
  if (!(await revokePermit(folder, LOCK_SECONDS))) throw wrongState(name, 'running', 'started')
  // A live move skips this check, because its source may be another peer on the same machine. The guest runs here only
  // after that peer has released it.
  if (m === undefined) await refuseForeignGuest(machine)
  const newest = await newestEpoch(folder)
  if (newest !== undefined && compareEpochs(newest, epoch) > 0) throw staleEpoch(name, newest, epoch)
  const paths = await createMachineFiles(folder, machine)
  const passed = await options.devices.take(machine, folder)
  const { command, recorded } = await launchOf(machine, {
    folder,
    paths,
    accelerator,
    passed,
    taps: options.taps,
    links: options.links,
    folders: options.folders,
    loopback,
    isArriving: m !== undefined,
  })
  if (recorded.whyRoot !== undefined) onLack('QEMU runs as root', recorded.whyRoot)
  const token = randomUUID()
  // The control group's name is unique to this start, because the keeper of an earlier start may still be removing its
  // own group.
  const group = await makeGroup(`godwit-${vm}-${token.slice(0, 8)}`)
  const cgroup = 'folder' in group ? group.folder : ''
  if ('why' in group) onLack('guests have no control group', group.why)
  const startedAt = new Date().toISOString()
  const spec = writeSpec(withoutUserData(machine.spec))
  const arrival = m === undefined ? undefined : { m, isComplete: false }
  const record = {
    version: 1 as const,
    vm,
    name,
    epoch,
    qmp: folder.qmp,
    cgroup,
    startedAt,
    ...recorded,
    spec,
    arrival,
  }
  await writeRecord(folder, record, token)
  try {
    await loopback?.cover(folder, record)
    const waits = arrival === undefined ? [] : ['-S', '-incoming', 'defer']
    const [program = qemu, ...args] = [...command, ...waits]
    const { processes, ended } = await startKeeper({ folder, name, token, cgroup, program, args })
    const guest = new Guest({ folder, record, processes, onChange, lacksData, loopback })
    if (await Promise.race([guest.process.isReady(READY_MS), ended.then(() => false)])) {
      await raiseOomScore(processes.guest.pid)
      await guest.link.find()
      const once = bootsOnce(machine)
      // The firmware has its boot order already. The next reset gives it the usual one.
      const order = once && {
        path: `/machine/peripheral/${once.id}`,
        property: 'bootindex',
        value: once.usual,
      }
      if (order) await guest.process.qmp?.execute('qom-set', order).catch(() => {})
      // A failure to write the TPM marker is ignored. The guest already runs, so a full disk must not fail its start.
      if (paths.tpm !== undefined) await markTpm(paths.tpm).catch(() => {})
      if (forwardsOf(machine.spec.nics).length > 0)
        await runProgram(['perl', BACKLOG, String(processes.guest.pid)]).catch(() => {})
      return guest
    }
    guest.close()
    await guest.process.kill()
    throw await startFailure(folder, name, `QEMU did not answer within ${READY_MS / 1_000} s`, explained)
  } catch (error) {
    if (await revokePermit(folder, LOCK_SECONDS)) await closeRecord(folder)
    void removeGroup(cgroup)
    throw error
  }
}

/**
 * Throws if a QEMU process on this host already runs the VM. The lock in the data folder is not enough: if the folder
 * was copied or restored from a backup, the lock does not cover a guest started from the original folder.
 */
export async function refuseForeignGuest({ vm, name, spec }: QemuMachine): Promise<void> {
  const pid = await findProcess(SYSTEMS[archOf(spec)].program, ['-uuid', uuidOf(vm)])
  if (pid === undefined) return
  const why = `process ${pid} of this host runs it already, started from another data folder: end that process first`
  throw qemuFailure(name, why)
}
