/**
 * Finds this host's sole copies: data whose location no log records and that may exist nowhere else. These are recovery
 * points, disks that were set aside, images, and the data that VMs on other hosts still fetch after an early start.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { allVersions } from '../images/store/versions.ts'
import { imagesToStart } from '../../placement/start-needs.ts'
import type { Holding } from '../points/host/holdings.ts'
import { inOrderFor } from '../../state/replica-targets.ts'
import type { Params } from '../../rpc/operations.ts'
import { refusesVms } from '../../state/mesh.ts'
import { isWitness } from '../../state/site.ts'
import { awakePeers } from '../placement/site-needs.ts'
import type { Context } from './context.ts'

/**
 * The kind of a sole copy. `passing` is a temporary recovery point that a move, a restore or a synchronous copy has
 * left behind, and that expires automatically.
 */
export type Kind = 'image' | 'history' | 'passing' | 'replica' | 'kept' | 'awaited'

export type SoleCopy = {
  readonly kind: Kind
  readonly name: string
  /** The image or recovery point to offer, or `undefined` for data that no other host can take over. */
  readonly what: Params<'sleep.inherit'>['what'] | undefined
  /** The hosts that could take over this data, which may exist nowhere else, in the order in which they are asked. */
  readonly heirs: readonly PeerId[]
}

export const namesOf = (copies: readonly SoleCopy[]): string[] => [...new Set(copies.map(({ name }) => name))]

export function* findSoleCopies(context: Context): Routine<SoleCopy[]> {
  const { agreement, config } = context
  const heirs = awakePeers(context).filter(
    (peer) =>
      peer !== config.identity.peer &&
      !isWitness(agreement.site.state.hosts[peer]) &&
      refusesVms(agreement.mesh.state, peer) === '',
  )
  const images = yield* findImages(context, heirs)
  return [...images, ...pointsOf(context, heirs), ...unstoredOf(context), ...awaitedOf(context)]
}

/**
 * Finds the images that none of the hosts that could take them (`heirs`) holds completely. Only images that the site's
 * catalog lists or that a VM needs for its next start are considered.
 */
function* findImages(
  { agreement, ports, retention }: Context,
  heirs: readonly PeerId[],
): Routine<SoleCopy[]> {
  const { images, vms } = agreement.site.state
  const needed = [
    ...Object.values(vms).flatMap((vm) =>
      imagesToStart(vm, vm.disks).map((each) => ({ ...each, name: `an image of ${vm.name}` })),
    ),
    ...allVersions(images).map(({ bytes, image, name }) => ({ bytes, image, name: `the image ${name}` })),
  ]
  const known = new Map(
    needed.filter(({ image }) => ports.manifests.has(image)).map((each) => [each.image, each]),
  )
  const { remoteCopies } = retention
  const elsewhere = yield* remoteCopies.confirm([...known.keys()], heirs)
  const rare = [...known.values()].filter(({ image }) => !elsewhere.has(image))
  const ids = rare.map(({ image }) => image)
  const here = yield* attempt(remoteCopies.answer(ids))
  return rare
    .filter((_, at) => !here.ok || here.value.held[at])
    .map(({ name, ...what }) => ({ kind: 'image', name, what, heirs: inOrderFor(what.image, heirs) }))
}

function pointsOf({ agreement, points }: Context, heirs: readonly PeerId[]): SoleCopy[] {
  const { holdings } = points
  return holdings.vms().flatMap((vm) => {
    // Replicas go to the peer that their sender would choose next. The VM's own host is skipped, because a replica
    // there protects nothing.
    const others = inOrderFor(vm, heirs).filter((peer) => peer !== agreement.site.state.vms[vm]?.host)
    const any = [...heirs.filter((peer) => !others.includes(peer)), ...others]
    const isDeleted = points.isDeleted(vm)
    return holdings.of(vm).flatMap((holding): SoleCopy[] => {
      const { keepMs, point, role, storedMs } = holding
      const kind = kindOf(holding)
      if (kind === undefined || (isDeleted && role !== 'replica')) return []
      const left = keepMs !== undefined && { keepMs: Math.max(0, storedMs + keepMs - holdings.uptimeMs()) }
      return [
        {
          kind,
          name: `${kind === 'kept' ? 'the kept disks' : 'the recovery points'} of ${point.name}`,
          what: { point, role: role === 'replica' ? role : 'own', ...left },
          heirs: role === 'replica' && others.length > 0 ? others : any,
        },
      ]
    })
  })
}

/**
 * Classifies a stored recovery point. Returns `undefined` for disks that a move has left behind, because the VM has
 * continued from them elsewhere.
 */
function kindOf({ keepMs, point, role }: Holding): Kind | undefined {
  if (role === 'kept') return point.cause === 'move' ? undefined : role
  if (role === 'replica') return role
  return point.snapshot !== undefined || point.cause === 'schedule' || keepMs === undefined
    ? 'history'
    : 'passing'
}

/**
 * Returns the disks that were set aside and are not recovery points yet. They become recovery points within seconds,
 * unless the store is full.
 */
function unstoredOf({ points, ports }: Context): SoleCopy[] {
  const stored = new Set(points.holdings.ofCopies().map(({ copy }) => copy))
  return ports.drivers.disks
    .keptCopies()
    .filter(({ content, name, vm }) => content.length === 0 && !stored.has(name) && !points.isDeleted(vm))
    .map(({ point, vm }) => ({
      kind: 'kept',
      name: `the kept disks of ${point?.name ?? vm}`,
      what: undefined,
      heirs: [],
    }))
}

/** Returns the images that this host has promised to keep until a VM that has started early is complete. */
function awaitedOf({ retention }: Context): SoleCopy[] {
  return retention.holds
    .all()
    .map(({ name }) => ({ kind: 'awaited', name: `the disks of ${name}`, what: undefined, heirs: [] }))
}
