/**
 * Combines the parts that manage this peer's recovery points (protocols/points.ts) in the background.
 *
 *     holdings.ts           stores the points that this peer holds
 *     schedule.ts           decides when to make a point
 *     capturer.ts           makes a point
 *     expiry.ts             decides when to delete a point
 *     replica-sender.ts     offers points to other peers
 *     replica-receiver.ts   downloads the points that other peers offer
 *     settings-sender.ts    sends a VM's settings to the holders of its replicas
 *     held-settings.ts      stores the settings that other peers send
 *     resolver.ts           computes the disk images of a point that has deltas
 *     kept-points.ts        makes points of disks that were set aside
 *     following.ts          transfers snapshots to a VM's new host after a move
 */
import type { ImageId, PeerId, VmId } from '../../../../protocols/ids.ts'
import type { Grant } from '../../../../storage/records.ts'
import type { Store } from '../../../../storage/store.ts'
import type { Agreement } from '../../../cluster/agreement/agreement.ts'
import type { Events } from '../../../base/events/event-log.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import type { VmMarks } from '../../../vm/vm-marks.ts'
import { captureMsOf, DEFAULT_KEEP, historyMsOf, isSynchronous } from '../../../vm/protection/protection.ts'
import type { Protection } from '../../../vm/spec/spec-protection.ts'
import { membershipIn, membershipOf } from '../../../state/fleets/site-fleets.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { Capturer, type CapturerPorts } from './capturer.ts'
import { isAutomatic, isOverdue, isSpare } from './automatic-points.ts'
import { withoutOldStep } from './delta-chains.ts'
import { expired } from './expiry.ts'
import type { HeldPoints } from './held-points.ts'
import { HeldSettings } from './held-settings.ts'
import { type Holding, Holdings, imagesIn } from './holdings.ts'
import { type ReceiverPorts, ReplicaReceiver } from './replica-receiver.ts'
import { ReplicaSender, type SenderPorts } from './replica-sender.ts'
import { holdersFor, pointRuleOf, replicationOf } from '../../../state/replica-targets.ts'
import { type RuledVm, type Turned, turnedRule } from '../../../state/turned-rule.ts'
import { deletedVm } from '../../../state/deletions.ts'
import { standbyOf } from '../../../state/pair-status.ts'
import { ReadOrders } from './read-orders.ts'
import { Resolver } from './resolver.ts'
import { Schedule } from './schedule.ts'
import { SettingsSender } from './settings-sender.ts'
import type { Pull } from '../../images/store/downloads.ts'
import type { Reference } from '../../images/store/references.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import type { HostSecrets } from '../../../reconcile/host-secrets.ts'
import { Following } from './following.ts'
import { KeptPoints } from './kept-points.ts'
import { limitOf } from '../../../vm/runtime-limits.ts'
import { revisionOfDisks } from '../../../state/disk-labels.ts'
import { siteRule } from '../../../vm/protection/site-rule.ts'
import type { Loop } from '../../../toolkit/loops.ts'
import { parallel, type Routine, type Runner, sleep, waitFor } from '../../../base/routine.ts'
import { forGossip, reasonOf } from '../../../base/reasons.ts'
import { ruleForReplicas } from '../../../vm/protection/rule-kinds.ts'

type Ports = Omit<CapturerPorts, 'forReplicas' | 'homeOf' | 'mayUseDeltas' | 'revisionOf' | 'vms'> &
  Omit<ReceiverPorts, 'mayUseDeltas'> &
  Omit<SenderPorts, 'formerHomeOf' | 'ruleOf' | 'vms'> & {
    readonly runner: Runner
    readonly store: Store
    readonly hostSecrets: Pick<HostSecrets, 'forHolders'>
    readonly heldPoints?: HeldPoints | undefined
    readonly events: Events
    readonly agreement: Pick<Agreement, 'mesh' | 'site'>
    readonly vms: Vms
    readonly self: PeerId
    readonly rpc: Rpc
    readonly pull: Pull
    readonly discard: (images: readonly ImageId[]) => void
  }

/** The number of VMs whose expired recovery points are found in one turn of the event loop, and deleted with one fsync. */
const EXPIRING_AT_ONCE = 8

export const POINT_EXPIRY: Loop<{ points: Points; vms: Vms }> = {
  name: 'point-expiry',
  on: 'every-peer',
  outlastsRemoval: true,
  due: () => true,
  delayMs: 30_000,
  *run({ points, vms }) {
    const held = points.holdings.vms()
    points.readOrders.forgetUnheld()
    points.settings.forgetUnheld()
    if (vms.isStarted) points.holdings.forgetDeleted((vm) => vms.grantOf(vm) === undefined)
    if (!vms.isStarted || held.length === 0) return
    points.holdings.saveUptime()
    yield* parallel(held, (vm) => points.deleteExpired(vm), EXPIRING_AT_ONCE)
  },
}

export class Points {
  readonly holdings: Holdings
  readonly readOrders: ReadOrders
  readonly capturer: Capturer
  readonly resolver: Resolver
  readonly schedule: Schedule
  readonly receiver: ReplicaReceiver
  readonly sender: ReplicaSender
  readonly settings: HeldSettings
  readonly settingsSender: SettingsSender
  readonly kept: KeptPoints
  readonly following: Following
  readonly #ports: Ports

  constructor(ports: Ports) {
    this.#ports = ports
    this.holdings = new Holdings(ports)
    this.readOrders = new ReadOrders(ports.store, this.holdings)
    const revisionOf: CapturerPorts['revisionOf'] = (vm) => {
      const grant = ports.vms.grantOf(vm)
      const place = grant && (membershipOf(grant) ?? membershipIn(ports.agreement.site.state, vm))
      return grant && place && revisionOfDisks(ports.drivers.disks, grant, place.member)
    }
    const forReplicas: CapturerPorts['forReplicas'] = (vm, userData, done) =>
      ports.hostSecrets.forHolders(userData, this.#holdersOf(vm), done)
    const { mesh, site } = ports.agreement
    const mayUseDeltas = (): boolean => ports.drivers.disks.deltas !== undefined
    const homeOf: CapturerPorts['homeOf'] = (spec) => {
      const rule = ruleForReplicas(specOf({ spec }).protect) ? {} : siteRule(site.state.protect)
      const byDefault = replicationOf(mesh.state, ports.site, rule)
      return { host: ports.self, ...(byDefault && { byDefault }) }
    }
    this.capturer = new Capturer({ ...ports, homeOf, forReplicas, mayUseDeltas, revisionOf }, this.holdings)
    this.resolver = new Resolver(ports, this.holdings)
    this.kept = new KeptPoints(ports, this.holdings, this.capturer)
    const ruleOf = (grant: Grant): Protection => this.#pointRuleOf(grant)
    this.schedule = new Schedule({ ...ports, ruleOf }, this.holdings, this.capturer)
    this.receiver = new ReplicaReceiver({ ...ports, mayUseDeltas }, this.holdings, this.resolver)
    const formerHomeOf: SenderPorts['formerHomeOf'] = (grant, target) => {
      const { former, heir, heldAt } = this.#turned(grant)
      if (target === heir) return { heldAt: undefined, host: undefined }
      const host = mesh.state.formerHomes?.[grant.vm]?.anchor?.host
      return former.includes(target) ? { heldAt, host } : undefined
    }
    this.sender = new ReplicaSender(
      { ...ports, formerHomeOf, ruleOf },
      this.holdings,
      this.schedule,
      this.resolver,
    )
    this.settings = new HeldSettings(ports.store, this.holdings)
    this.settingsSender = new SettingsSender(
      {
        ...ports,
        homeOf,
        receiptsOf: (vm) => this.sender.receiptsOf(vm),
        hastenPoint: (vm) => this.schedule.hasten(vm),
      },
      this.holdings,
    )
    this.following = new Following(ports, this.holdings)
  }

  stop(): void {
    this.sender.stop()
    this.settingsSender.stop()
  }

  /** Returns the newest name of a VM that this peer knows from its recovery points, if it holds any. */
  nameOf(vm: VmId): string | undefined {
    const newest = this.holdings.of(vm).at(-1)?.point
    return newest && this.settings.applyTo(newest).name
  }

  /**
   * Returns the protection status of a VM of this host, for operators. A failure to make recovery points takes
   * precedence, because it makes the replicas late too.
   */
  marksOf(vm: VmId, earlier: VmMarks = {}): VmMarks {
    // An incomplete VM has no protection, which is no fault of its replicas.
    if (earlier.incomplete !== undefined) return {}
    const failure = this.schedule.failureOf(vm)
    return {
      ...this.sender.marksOf(vm),
      ...(failure && { unprotected: { kind: 'paused', ...forGossip(reasonOf(failure)) } }),
    }
  }

  references(): Reference[] {
    return this.holdings.references(this.#ports.drivers.disks.keptCopies().map(({ name }) => name))
  }

  /**
   * Returns a VM's protection rule: its own rule with what that inherits, or else its site's rule. It is turned round if
   * the VM has arrived where its replica was. Parts that the VM's runtime does not support are left out.
   */
  ruleOf(vm: RuledVm): Protection {
    if (limitOf(specOf(vm), 'recovery point') !== undefined) return {}
    const { rule } = this.#turned(vm)
    if (!isSynchronous(rule) || limitOf(specOf(vm), 'synchronous copy') === undefined) return rule
    const { remoteRpo, rpo: _, ...rest } = rule
    return { ...rest, ...(remoteRpo !== undefined && { rpo: remoteRpo }) }
  }

  #turned(vm: RuledVm): Turned {
    const { agreement, site } = this.#ports
    const place = { mesh: agreement.mesh.state, site, state: agreement.site.state }
    return turnedRule(place, vm)
  }

  /** Returns the peers that may get replicas of the VM. */
  #holdersOf(vm: VmId): PeerId[] {
    const { agreement, self, site, vms } = this.#ports
    const grant = vms.grantOf(vm)
    const place = { site, host: self, hosts: agreement.site.state.hosts }
    if (grant === undefined) return []
    const { former, heldAt } = this.#turned(grant)
    return (this.ruleOf(grant).replicas ?? []).flatMap((target) => {
      if (heldAt !== undefined && former.includes(target)) return []
      const holders = holdersFor(agreement.mesh.state, target, place)
      return holders.ok ? holders.value : []
    })
  }

  #pointRuleOf(grant: Grant): Protection {
    const { agreement, self, site } = this.#ports
    const record = agreement.site.state.vms[grant.vm]
    const place = { site, host: self, standby: record && standbyOf(record) }
    return pointRuleOf(agreement.mesh.state, place, this.ruleOf(grant))
  }

  *deleteExpired(vm: VmId): Routine {
    yield* sleep(0)
    const { holdings } = this
    const grant = this.#ports.vms.grantOf(vm)
    const rule = grant && this.#pointRuleOf(grant)
    const keep = rule?.keep ?? (rule && captureMsOf(rule) !== undefined ? DEFAULT_KEEP : undefined)
    const own = holdings.of(vm).flatMap(({ point, role }) => (role === 'own' ? [point] : []))
    const points =
      this.isDeleted(vm) && deletedVm(this.#ports.agreement.site.state, vm) === undefined
        ? own
        : expired(holdings.of(vm), holdings.uptimeMs(), keep, rule && historyMsOf(rule))
    if (points.length > 0) yield* waitFor((done) => holdings.remove(vm, points, done))
    yield* waitFor((done) => holdings.rewrite(vm, withoutOldStep, done))
  }

  /**
   * Deletes the automatic recovery points that are of no further use.
   * @param force Whether to also delete automatic points that may be in use, or may be the last copy of their data.
   */
  *deleteSpare(force: boolean): Routine {
    for (const vm of this.holdings.vms()) {
      const points = this.#spareOf(vm, force).map(({ point }) => point)
      if (points.length > 0) yield* waitFor((done) => this.holdings.remove(vm, points, done))
    }
  }

  /** Returns the images that no recovery point would use after `deleteSpare`, each with the name of its VM. */
  spareImages(force: boolean): Map<ImageId, string> {
    const spare = new Set(this.holdings.vms().flatMap((vm) => this.#spareOf(vm, force)))
    const images = new Map(
      [...spare].flatMap(({ point }) => imagesIn(point).map((id) => [id, point.name] as const)),
    )
    for (const vm of images.size === 0 ? [] : this.holdings.vms())
      for (const holding of this.holdings.of(vm))
        if (!spare.has(holding)) for (const image of imagesIn(holding.point)) images.delete(image)
    return images
  }

  #spareOf(vm: VmId, force: boolean): Holding[] {
    const { vms } = this.#ports
    const held = this.holdings.of(vm)
    const uptimeMs = this.holdings.uptimeMs()
    const hasLeft = vms.grantOf(vm) === undefined
    if (force) return held.filter((each) => isAutomatic(each) || (hasLeft && isOverdue(each, uptimeMs)))
    return vms.hasGrantedDisks(vm) ? held.filter((each) => isSpare(each, uptimeMs)) : []
  }

  /**
   * Returns whether a VM was deleted in the normal way. A VM that was deleted without its host has a name in its
   * tombstone. It does not count, so that its recovery points are kept, as its disks are.
   */
  isDeleted(vm: VmId): boolean {
    const { tombstones = [] } = this.#ports.agreement.site.state
    return tombstones.some((each) => each.vm === vm && each.name === undefined)
  }
}
