/** Sets up one armed VM with its host, its standby and a third voter, and defines the steps of the plots. */
import { poll, type Routine, sleep, suspend, waitFor } from '../../../node/base/routine.ts'
import type { Answer, Method } from '../../../node/rpc/operations.ts'
import type { SiteVm } from '../../../node/state/site.ts'
import type { Pair } from '../../../protocols/pairs.ts'
import { BASE_IMAGE } from '../../guest.ts'
import type { SimHost } from '../../host.ts'
import { Violation } from '../../scenario.ts'
import { byHand } from '../split/interventions.ts'
import { create, type Desk, recordsOf } from './desk.ts'

export const VM = 'db'
/** The time that a healthy site gets to arm the VM. */
const ARM_MS = 120_000

export type Stage = Desk & {
  /** The roles at the time when the VM was first armed. */
  readonly host: SimHost
  readonly standby: SimHost
  readonly witness: SimHost
  /** The VM's id. */
  readonly vm: string
  /** The functions that end the faults in force. */
  readonly mends: (() => void)[]
}

/** Creates the VM in a mesh that has formed, and returns once it is armed. The mesh's last host is the witness. */
export function* armVm(desk: Desk): Routine<Stage> {
  const { cluster, hosts } = desk
  cluster.ask(hosts[0] as SimHost, 'image.import', BASE_IMAGE)
  create(desk, [VM])
  const host = yield* untilArmed(desk)
  const standby = hosts.find((each) => each !== host) as SimHost
  const { id } = recordsOf(cluster)[0] as SiteVm
  return { ...desk, host, standby, witness: cluster.hosts.at(-1) as SimHost, vm: id, mends: [] }
}

/** Returns the host on which the VM is armed, once there is one. */
export function* untilArmed({ hosts }: Desk): Routine<SimHost> {
  const isArmed = ({ hypervisor, node }: SimHost): boolean =>
    hypervisor.runningGuests().some(({ vm }) => node?.context.pairs.host.markOf(vm)?.state === 'armed')
  const host = yield* poll(ARM_MS, () => hosts.find(isArmed), 250)
  if (host === undefined) throw new Violation('armed again', `${VM} is armed nowhere`)
  return host
}

/** Types a command at a host, and waits for its answer. */
export const type = <M extends Method>(
  { cluster }: Desk,
  host: SimHost,
  method: M,
  params: object,
): Routine<Answer<M>> => waitFor((done) => cluster.type(host, method, params, done))

/** Cuts a host off until the plot is over, or until the returned function is called. */
export function unplug({ cluster, mends }: Stage, host: SimHost): () => void {
  const heal = cluster.cutOff(host)
  mends.push(heal)
  return heal
}

export function* setFailover(stage: Stage, failover: 'automatic' | 'manual'): Routine {
  yield* type(stage, stage.host, 'vm.protect', { name: VM, failover })
  yield* sleep(1_000)
}

/** Takes a snapshot of the VM, and returns a function that begins to restore the VM to it. */
export function* snapshotVm(stage: Stage): Routine<() => void> {
  const { cluster, host } = stage
  yield* type(stage, host, 'vm.snapshot', { name: VM })
  yield* sleep(1_000)
  const { points } = yield* type(stage, host, 'point.list', { name: VM, snapshots: true })
  return () => cluster.type(host, 'vm.restore', { name: VM, point: points[0]?.id })
}

/** Restores a host's data folder and runs `peer replace`, and then `raft snapshot restore` if `log` is given. */
export const restoreFolder = (
  host: SimHost,
  backup: ReadonlyMap<string, Uint8Array>,
  log?: Uint8Array,
): Routine =>
  suspend((resume) =>
    byHand(host, (up) => {
      const start = (): void => {
        up()
        resume()
      }
      host.restore(backup)
      host.replace(() => (log === undefined ? start() : host.restoreGroup(log, start)))
    }),
  )

/** Returns the VM's pair as the log on its first host has it. */
export const pairOf = ({ host, vm }: Stage): Pair =>
  host.node?.context.agreement.site.state.vms[vm]?.pair as Pair

/** Proposes terms at the witness, as if a proposal of the VM's host had arrived there late. */
export function proposeLate({ vm, witness }: Stage, terms: Pair): void {
  witness.node?.context.agreement.proposeSite({ kind: 'pair-set', vm, ...terms }, () => {})
}
