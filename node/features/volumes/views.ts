/**
 * Builds the operators' views of this site's volumes from the site's log and from the reports of the hosts of the VMs
 * that hold them.
 */
import { attempt, parallel, type Routine, waitFor } from '../../base/routine.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { VolumeView } from '../../rpc/operations/volumes.ts'
import type { SiteState } from '../../state/site.ts'
import type { VolumeRecord } from '../../state/volume-record.ts'
import {
  foundFor,
  holderOf,
  isLeaving,
  recordFrom,
  recordNamed,
  volumeIn,
  volumesOf,
} from '../../state/volumes.ts'
import { ask } from '../../toolkit/ask.ts'
import { diskIn, MIB } from '../../vm/disk-slots.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { volumeDisk } from '../../vm/volume-disks.ts'
import { isHostLost, nameOfPeer, type PeerName } from '../../toolkit/lookup.ts'
import { failed, type Outcome, refuse } from '../../../protocols/outcome.ts'
import type { Context } from './context.ts'
import { hostStatus } from '../../observation/host-status.ts'

/**
 * The timeout for asking a host how full its volumes are. It is short because an operator waits. Without an answer, the
 * used bytes are shown as unknown.
 */
const USE_MS = 3_000

export const namesIn = ({ vms, volumes = [] }: SiteState): string[] =>
  [
    ...new Set([
      ...volumes.map(({ name }) => name),
      ...Object.values(vms)
        .flatMap(volumesOf)
        .map(({ volume }) => volume),
    ]),
  ].sort()

export function showRecord(context: Context, record: VolumeRecord): VolumeView {
  const { dataBytes, host, isMountable, lostWith, name, project, sizeMiB } = record
  const status = host === undefined ? undefined : hostStatus(context, host)
  const isGone = status === 'removed'
  const silence = status === 'asleep' || status === 'unknown' ? 'its host does not answer' : ''
  const wayBack = wayBackTo(context, record)
  return {
    name,
    site: context.config.identity.siteName,
    project,
    state: lostWith || isGone ? 'lost' : 'free',
    sizeBytes: sizeMiB * MIB,
    usedBytes: lostWith ? null : dataBytes,
    holder: null,
    mount: null,
    readOnly: false,
    slot: null,
    host: host === undefined ? null : nameOfPeer(context, host),
    mountable: isMountable,
    why: isGone
      ? `its host was removed${wayBack}`
      : lostWith
        ? `its holder was taken from its host by force${wayBack}`
        : silence,
  }
}

function wayBackTo(context: Context, record: VolumeRecord): string {
  const { state } = context.agreement.site
  const { lostWith } = record
  const standby = storingStandby(context, record)
  if (standby) return `; it is free once ${standby} has stored it from its copy`
  if (lostWith === undefined || state.vms[lostWith.vm] !== undefined) return ''
  // The data may be under another name: the host freed the volume in entries that a recovered log lacks, and added it
  // to that log again while its name was taken.
  const found = foundFor(state, record).join(' or ')
  const onHost = found && `; its data may be in the volume ${found}`
  return `${onHost}; a standby or replica may have it: godwit vm points ${lostWith.vm}`
}

function storingStandby(context: Context, record: VolumeRecord | undefined): string | undefined {
  const standby = record?.standby
  return standby === undefined || isHostLost(context, standby) ? undefined : nameOfPeer(context, standby)
}

/**
 * Adds the site and the standby to a VOLUME_REFUSED failure. Its hint needs them, and the state machine does not know
 * them. The first peer to see the failure belongs to the volume's site.
 */
export function withVolumeHint<T>(context: Context, outcome: Outcome<T>, hops: number): Outcome<T> {
  if (outcome.ok || outcome.failure.code !== 'VOLUME_REFUSED' || outcome.failure.site) return outcome
  const { failure } = outcome
  const standby = storingStandby(context, recordNamed(context.agreement.site.state, failure.volume))
  return failed({
    ...failure,
    ...(hops > 0 && { site: context.config.identity.siteName }),
    ...(standby && { standby }),
  })
}

export function findLostVolumes(context: Context): Lost[] {
  const { state } = context.agreement.site
  return (state.volumes ?? []).flatMap((record) => {
    const view = showRecord(context, record)
    if (view.state !== 'lost') return []
    const holder = holderOf(state, record.name)
    const holderId = holder && !isLeaving(holder, record.name) ? holder.id : undefined
    return { ...view, holderId, isFinal: record.lostWith === undefined }
  })
}

/** @throws GodwitError NOT_FOUND */
export function showVolume(context: Context, name: string): VolumeView {
  const { state } = context.agreement.site
  const vm = holderOf(state, name)
  const record = recordNamed(state, name)
  const held = volumeIn(vm, name)
  if (!vm || !held) return showRecord(context, record ?? refuse({ code: 'NOT_FOUND', what: 'volume', name }))
  const { mount = null, readOnly = false, slot = null } = volumeDisk(specOf(vm), name) ?? {}
  const view = showRecord(context, { ...recordFrom(vm, held), host: record?.host ?? vm.host })
  const stateOf = (): VolumeView['state'] => {
    if (isLeaving(vm, name)) return 'detaching'
    if (record === undefined) return 'attached'
    return record.host !== undefined && view.state === 'lost' ? 'lost' : 'attaching'
  }
  return {
    ...view,
    state: stateOf(),
    usedBytes: record?.dataBytes ?? null,
    holder: vm.name,
    mount,
    readOnly,
    slot,
  }
}

/** Completes the views with the usage that the hosts of the volumes' VMs report. */
export function* addUse(context: Context, views: readonly VolumeView[]): Routine {
  const byHost = Map.groupBy(views, ({ name }) => holderOf(context.agreement.site.state, name)?.host)
  yield* parallel(byHost, function* ([host, own]) {
    if (host === undefined || isHostLost(context, host)) return
    const names = own.map(({ name }) => name)
    const uses = yield* attempt(ask(context, host, 'volume.use', { names }, { timeoutMs: USE_MS }))
    for (const [at, view] of own.entries()) {
      const use = uses.ok ? uses.value[at] : undefined
      view.usedBytes ??= use?.usedBytes ?? null
      view.why ||= use?.why ?? ''
      if (view.state === 'detaching' && use?.isInUse === false) view.state = 'storing'
    }
  })
}

/** Measures a volume's used bytes and checks whether a guest uses it. Runs on the host of the VM that holds the volume. */
export function* measureUse(
  { agreement, ports, volumes }: Context,
  name: string,
): Routine<Answer<'volume.use'>[number]> {
  const vm = holderOf(agreement.site.state, name)
  const slot = vm && volumeDisk(specOf(vm), name)?.slot
  const why = (volumes.whyStuck(name) ?? '').slice(0, 300)
  if (vm === undefined || slot === undefined) return { usedBytes: null, why, isInUse: false }
  const isInUse = !vm.deleting && volumes.isInUse(vm.id, slot)
  const waits = isInUse && !diskIn(specOf(vm), slot) ? `${vm.name} has it until it stops or restarts` : ''
  const use = { usedBytes: null, why: why || waits, isInUse }
  const { disks } = ports.drivers.of(vm.id)
  if (disks.usedBytes === undefined) return use
  const read = yield* attempt(waitFor<number>((done) => disks.usedBytes?.(vm.id, slot, done)))
  return read.ok ? { ...use, usedBytes: read.value } : use
}

export type Lost = PeerName & {
  readonly why: string
  /** The VM that is to get the volume at its next start. */
  readonly holderId?: string | undefined
  /** Whether the volume was free when its host was removed, so that no standby or replica has it. */
  readonly isFinal?: boolean
}
