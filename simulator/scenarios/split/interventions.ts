/**
 * The manual interventions of operators on one host, while the other hosts continue: recover a group, restore a
 * snapshot, replace a peer.
 */
import { MESH_GROUP, siteGroupOf } from '../../../node/state/genesis.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import type { SimHost } from '../../host.ts'
import type { Random } from '../../random.ts'
import type { Move } from './moves.ts'
import type { Stage } from './stage.ts'

type Backup = { readonly store: ReadonlyMap<string, Uint8Array>; readonly grants: ReadonlySet<string> }

/** The two sides of a cut. */
type Sides = {
  readonly apart: readonly SimHost[]
  readonly rest: readonly SimHost[]
  readonly backups: ReadonlyMap<SimHost, Backup>
  readonly move: Move | undefined
}

export type Intervention = (stage: Stage, sides: Sides) => void
const INTERVENTIONS: Record<string, Intervention> = {
  recover({ cluster, dice, moment }, { apart, rest, move }) {
    const group = move !== undefined && dice.chance(0.7) ? ownerOf(move) : pickGroup(dice)
    const both = dice.chance(0.3)
    // The Raft group is mostly recovered on a host other than the move's destination, whose running peer remembers the
    // move.
    const others = apart.filter((host) => host !== move?.destination)
    const first = dice.pick(others.length > 0 && dice.chance(0.7) ? others : apart)
    byHand(first, (up) => first.recover(group(first), up))
    moment('recovered beside a living side')
    if (!both) return
    const other = dice.pick(rest)
    cluster.world.after(dice.below(4_000), () => byHand(other, (up) => other.recover(group(other), up)))
    moment('recovered on both sides')
  },

  restore({ cluster, dice, moment }, { apart }) {
    const saved = cluster.hosts.flatMap(({ snapshots }) => [...snapshots.values()])
    const host = dice.pick(apart)
    if (saved.length === 0) return
    byHand(host, (up) => host.restoreGroup(dice.pick(saved), up))
    moment('restored from a snapshot')
  },

  replace(stage, { apart, backups }) {
    const { dice, moment } = stage
    const host = dice.pick(apart)
    const backup = backups.get(host)
    if (backup === undefined || !host.isOutdated(backup.store)) return
    // The replacement is sometimes followed by a recovery, which `peer replace` demands if the peer was a group's only
    // voter.
    const isRecovered = dice.chance(0.3)
    // VMs that the backup lacks may be lost if only this host recorded them, or if a recovery makes its group forget
    // them.
    if (isAlone(host) || isRecovered)
      for (const vm of grantsOf(host)) if (!backup.grants.has(vm)) stage.acknowledged.loses(vm)
    if (dice.chance(0.5)) host.cutPower()
    else host.kill()
    host.restore(backup.store)
    byHand(host, (up) => {
      host.replace(() => {
        if (isRecovered) unlessRefused(() => host.recover(pickGroup(dice)(host), up), up)
        else up()
      })
    })
    moment('replaced after a restore')
  },
}

/** `recover` is listed twice to double its chance, because most bugs need a recovery. */
const NAMES = ['recover', 'recover', 'restore', 'replace']

export const pickIntervention = (dice: Random): Intervention | undefined => INTERVENTIONS[dice.pick(NAMES)]

/** Chooses at random between the mesh's group and the site's group. Returns a function that names that group for a host. */
function pickGroup(dice: Random): (host: SimHost) => string {
  const isMesh = dice.chance(0.5)
  return ({ terms }) => (isMesh ? MESH_GROUP : siteGroupOf({ siteName: terms.site }))
}

/**
 * Returns a function that names the group that decides the move: the site's group for a move inside the host's site,
 * otherwise the mesh's group.
 */
const ownerOf =
  ({ source, destination }: Move) =>
  ({ terms }: SimHost): string =>
    source.terms.site === destination.terms.site && terms.site === source.terms.site
      ? siteGroupOf({ siteName: terms.site })
      : MESH_GROUP

/** Stops the peer, runs a command on its folder, and starts it again, also when the command is refused. */
export function byHand(host: SimHost, type: (up: () => void) => void): void {
  const up = (): void => host.start()
  host.kill()
  unlessRefused(() => type(up), up)
}

function unlessRefused(run: () => void, refused: () => void): void {
  try {
    run()
  } catch (error) {
    if (!(error instanceof GodwitError)) throw error
    refused()
  }
}

export const grantsOf = ({ node }: SimHost): Set<string> =>
  new Set(node?.context.vms.grants().map(({ vm }) => vm))

/** Returns whether the group of the host's site has only one voter, so that no other host need have the group's commits. */
const isAlone = ({ node }: SimHost): boolean =>
  (node?.context.agreement.site.status().configuration.voters.length ?? 0) < 2
