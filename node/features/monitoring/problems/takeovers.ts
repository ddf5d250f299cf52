/**
 * Builds the text for VMs that were taken over from a lost host: what happened, what is lost, and where the old disks
 * are.
 */
import { listed } from '../../../base/text.ts'
import type { PeerView, VmView } from '../../../rpc/views.ts'
import { many } from '../../../../protocols/wording/plural.ts'

export type TakenVm = VmView & { readonly takeover: NonNullable<VmView['takeover']> }

/** The most VMs that are described one by one. Further VMs are only counted. */
const NAMED_MAX = 8

export const isTaken = (vm: VmView): vm is TakenVm => vm.takeover !== undefined

/** Returns whether the VM runs on a spare host, which has the same name as the lost host. */
export const isOnSpare = ({ host, site, takeover: { from } }: TakenVm): boolean =>
  [host, `${site}/${host}`].includes(from)

/** Returns whether the host that the VM was taken from answers again, and has its disks. */
export const isOldHostBack = ({ takeover: { from } }: TakenVm, peers: readonly PeerView[]): boolean =>
  peers.some(
    ({ name, outOfSightSince, site, unknownDisksFolder }) =>
      [name, `${site}/${name}`].includes(from) &&
      outOfSightSince === null &&
      unknownDisksFolder === undefined,
  )

export function takeoverText(vms: readonly [TakenVm, ...TakenVm[]], peers: readonly PeerView[]): string {
  const hosts = (isBack: boolean): string[] => [
    ...new Set(
      vms
        .filter((vm) => !isOnSpare(vm) && isOldHostBack(vm, peers) === isBack)
        .map(({ takeover }) => takeover.from),
    ),
  ]
  const back = listed(hosts(true))
  const away = listed(hosts(false))
  const points = `godwit vm points ${vms[0].site}/${vms[0].name}`
  return [
    ...vms.slice(0, NAMED_MAX).map(lossOf),
    vms.length > NAMED_MAX && `Standbys took over ${many(vms.length - NAMED_MAX, 'more VM')}.`,
    back && `The old disks are kept on ${back}: ${points} lists them.`,
    away && `The old disks stay on ${away}, and become recovery points on return (${points}).`,
    vms.every(isOnSpare)
      ? 'The old disks stay in the host that the spare has replaced.'
      : 'Nothing moves back by itself.',
  ]
    .filter(Boolean)
    .join(' ')
}

function lossOf({ host, name, takeover: { at, from, how, stateAt } }: TakenVm): string {
  const taken = `${host} took ${name} from ${from} at ${timeOf(at)}`
  if (how === 'lease') return `${taken}, by itself: no flushed write is lost.`
  const source = how === 'copy' ? 'synchronous copy' : 'recovery point'
  return `${taken}, by force, with its ${source} of ${timeOf(stateAt)}: it lacks whatever was written later.`
}

/** Formats a time in UTC, because the peer does not know the reader's time zone. */
const timeOf = (iso: string): string => `${iso.slice(0, 19).replace('T', ' ')} UTC`
