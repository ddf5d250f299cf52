/**
 * Evaluates the placement rules `apart` and `together` for one piece (a VM, or VMs that move together) on one host,
 * given where the other VMs of the rule's group are.
 */
import { listed } from '../../base/text.ts'
import { type Group, type Host, type Piece, placeOf, sum } from './pieces.ts'

/**
 * Returns the hard `apart` or `together` rule that keeps a piece (a VM, or VMs that move together) from moving to a
 * host, if any.
 */
export function tieAgainst(piece: Piece, to: Host): Group | undefined {
  const from = piece.host
  for (const group of piece.hard) {
    if (from?.state === 'lost' && group.yieldsToFailover) continue
    if (group.kind === 'apart') {
      if (isBroken(group, piece, to)) return group
      continue
    }
    if (!isBroken(group, piece, to)) continue
    // If a `together` group is already split, a piece (a VM, or VMs that move together) may move to where more of the
    // group's members are.
    const left =
      from === undefined || placeOf(from, group.by) === placeOf(to, group.by) ? 0 : others(group, piece, from)
    if (others(group, piece, to) <= left) return group
  }
  return undefined
}

export const isBroken = (group: Group, piece: Piece, host: Host): boolean =>
  group.kind === 'apart'
    ? others(group, piece, host) + ownIn(group, piece) > group.max
    : others(group, piece, host) < others(group, piece)

/**
 * Rates a host for a piece (a VM, or VMs that move together), from the VMs' scores and their soft `apart` and
 * `together` rules. A hard rule that yields to a failover counts too, so that a failover breaks it only as a last
 * resort.
 */
export function pointsOf(piece: Piece, host: Host): number {
  let points = 0
  for (const { scores } of piece.vms) points += scores?.get(host.given.id) ?? 0
  for (const group of piece.soft) {
    const near = others(group, piece, host)
    // Each VM of the piece (the VMs that move together) adds to the score. If two pieces scored each other's presence
    // differently, one could chase the other from host to host without end.
    for (let own = ownIn(group, piece); own > 0; own--)
      points += group.weight * (group.kind === 'together' ? near : Math.min(0, group.max - own - near))
  }
  if (piece.host?.state !== 'lost') return points
  return points - sum(piece.hard, (group) => (isBroken(group, piece, host) ? BROKEN_POINTS : 0))
}

/** The penalty for breaking a hard `apart` or `together` rule in a failover. It exceeds all weights of a spec together. */
const BROKEN_POINTS = 10_000

/**
 * Describes how a piece (a VM, or VMs that move together) breaks an `apart` or `together` rule on a host. The text is
 * meant to follow the host's name.
 */
export function tieText(group: Group, piece: Piece, host: Host): string {
  const { by, kind, max } = group
  const inTheWay = group.members.filter(
    (each) =>
      each !== piece && counts(group, each, piece) && isNear(group, each, host) === (kind === 'apart'),
  )
  const names = listed([...new Set(inTheWay.length > 0 ? inTheWay : [piece])].map(({ name }) => name))
  const clause = `${kind}: ${group.group} by ${by}${max > 1 ? `, max ${max}` : ''}`
  if (by === 'host') return `${kind === 'apart' ? 'has' : 'does not have'} ${names} (${clause})`
  return `${kind === 'apart' ? 'shares' : 'does not share'} its ${by} with ${names} (${clause})`
}

const ownIn = ({ members }: Group, piece: Piece): number => sum(members, (each) => Number(each === piece))

/**
 * Counts the other members of an `apart` or `together` group that share the host or its value of the label `by`.
 * Without `host`, counts them wherever they are.
 */
function others(group: Group, piece: Piece, host?: Host): number {
  let count = 0
  for (const each of group.members)
    if (each !== piece && counts(group, each, piece) && (host === undefined || isNear(group, each, host)))
      count++
  return count
}

/**
 * Whether a member of a group of VMs counts for the group's `apart` or `together` rule. Members of `together` that must
 * all leave their hosts do not hold each other back. A member on a lost host does not run, so it never counts.
 */
const counts = ({ kind }: Group, { host, stays }: Piece, asking: Piece): boolean =>
  host !== undefined &&
  host.state !== 'lost' &&
  (kind === 'apart' || !host.isLeft || !asking.host?.isLeft || stays !== undefined)

const isNear = ({ by }: Group, member: Piece, host: Host): boolean =>
  member.host === host || (by !== 'host' && placeOf(member.host as Host, by) === placeOf(host, by))
