/** The mesh of the scenario `site-failover`, and the ways in which its plots disturb that mesh. */
import { poll, type Routine, sleep, waitFor } from '../../../node/base/routine.ts'
import type { Answer, Method } from '../../../node/rpc/operations.ts'
import type { MeshCommand } from '../../../node/state/mesh-machine.ts'
import { failed, type Outcome } from '../../../protocols/outcome.ts'
import type { Cluster } from '../../cluster.ts'
import type { SimHost } from '../../host.ts'
import type { Random } from '../../random.ts'

export const VM = 'web'
export const RPO_MS = 30_000

export type Stage = {
  readonly cluster: Cluster
  readonly dice: Random
  /** The hosts of the VM's first site, the holder of its replica, and the only host of a third site. */
  readonly harbour: readonly SimHost[]
  readonly holder: SimHost
  readonly third: SimHost
  /** Whether the VM has a standby in its own site too. */
  readonly hasStandby: boolean
  readonly moment: (name: string) => void
  /** The functions that end the faults in force. */
  readonly mends: (() => void)[]
  /** Set while nothing may freeze the guest. */
  mayNotFreeze: boolean
}

const LOST: Outcome<never> = failed({ code: 'TIMEOUT', what: 'a lost message', afterMs: 0 })
/** The time after which the sender of a lost or delayed message stops waiting for its answer. */
const GIVES_UP_MS = 3_000

export const pause = ({ dice }: Stage, leastMs: number, mostMs: number): Routine =>
  sleep(leastMs + dice.below(mostMs - leastMs))

export const type = <M extends Method>(
  { cluster }: Stage,
  host: SimHost,
  method: M,
  params: object,
): Routine<Answer<M>> => waitFor((done) => cluster.type(host, method, params, done))

/** Returns the host that has the newest grant of the VM, if its peer runs. */
export const hostOfVm = ({ cluster }: Stage): SimHost | undefined =>
  cluster.hosts.find(({ node, terms }) =>
    Object.values(node?.context.agreement.site.state.vms ?? {}).some(
      ({ host, id }) => host === terms.id && node?.context.vms.grantOf(id) !== undefined,
    ),
  )

/** Returns the host on which the VM's guest runs, once it is armed with every lease that it should have. */
export function* untilArmed(stage: Stage, limitMs: number): Routine<SimHost | undefined> {
  const isArmed = (host: SimHost): boolean =>
    host.hypervisor.runningGuests().some(({ vm }) => {
      const { copy, siteFailover } = host.node?.context.vms.view(vm) ?? {}
      const needsStandby = stage.hasStandby && stage.harbour.includes(host)
      return siteFailover?.state === 'armed' && (!needsStandby || copy?.state === 'armed')
    })
  return yield* poll(limitMs, () => stage.cluster.hosts.find(isArmed), 250)
}

export function cutSite({ cluster, mends }: Stage, site: string): void {
  cluster.network.cutSite(site)
  mends.push(() => cluster.network.heal(site))
}

/**
 * Delays the proposals of one kind that a host's present peer makes to the mesh's log, as a slow path or a stalled
 * voter would. They are lost if `delayMs` is Infinity.
 */
export function delayProposals(
  { cluster: { world }, mends }: Stage,
  { node, peer }: SimHost,
  kind: MeshCommand['kind'],
  delayMs: number,
): () => void {
  const agreement = node?.context.agreement
  if (agreement === undefined || peer === undefined) return () => {}
  const propose = agreement.proposeMesh.bind(agreement)
  let isActive = true
  agreement.proposeMesh = (command, done) => {
    if (!isActive || command.kind !== kind) return propose(command, done)
    world.record(`${peer.id}: ${kind} is held back`)
    peer.life.clock.after(GIVES_UP_MS, () => done(LOST))
    if (delayMs < Infinity) peer.life.clock.after(delayMs, () => propose(command, () => {}))
  }
  mends.push(() => (isActive = false))
  return () => (isActive = false)
}

/** Delays the answers to one kind of request of a host's present peer. The requests are lost if `delayMs` is Infinity. */
export function delayAnswers(
  { mends }: Pick<Stage, 'mends'>,
  { node, peer }: SimHost,
  name: string,
  delayMs: number,
): () => void {
  const rpc = node?.context.rpc
  if (rpc === undefined || peer === undefined) return () => {}
  const call = rpc.call.bind(rpc)
  const { clock } = peer.life
  let isActive = true
  rpc.call = (to, method, params, done, options) => {
    if (!isActive || method !== name) return call(to, method, params, done, options)
    if (delayMs === Infinity) return void clock.after(GIVES_UP_MS, () => done(LOST))
    call(to, method, params, (outcome) => clock.after(delayMs, () => done(outcome)), options)
  }
  mends.push(() => (isActive = false))
  return () => (isActive = false)
}
