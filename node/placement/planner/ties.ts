/** What `apart` and `together` mean for one piece on one host, given where the other members are. */
import { listed } from '../../base/text.ts'
import { type Group, type Host, type Piece, placeOf, sum } from './pieces.ts'

/** The hard tie that keeps a piece from moving to a host. */
export function tieAgainst(piece: Piece, to: Host): Group | undefined {
  const from = piece.host
  for (const group of piece.hard) {
    if (from?.state === 'lost' && group.yieldsToFailover) continue
    if (group.kind === 'apart') {
      if (isBroken(group, piece, to)) return group
      continue
    }
    if (!isBroken(group, piece, to)) continue
    // A group that is split already may come closer.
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

/** Scores and soft ties. A yielding tie counts too, so that a failover breaks it last. */
export function pointsOf(piece: Piece, host: Host): number {
  let points = 0
  for (const { scores } of piece.vms) points += scores?.get(host.given.id) ?? 0
  for (const group of piece.soft) {
    const near = others(group, piece, host)
    // Each VM of the piece counts. If two pieces valued each other differently, one could chase the other without end.
    for (let own = ownIn(group, piece); own > 0; own--)
      points += group.weight * (group.kind === 'together' ? near : Math.min(0, group.max - own - near))
  }
  if (piece.host?.state !== 'lost') return points
  return points - sum(piece.hard, (group) => (isBroken(group, piece, host) ? BROKEN_POINTS : 0))
}

/** More than all weights of a spec together. */
const BROKEN_POINTS = 10_000

/** Follows the name of the host. */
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

/** The other members in the place of a host, or anywhere. */
function others(group: Group, piece: Piece, host?: Host): number {
  let count = 0
  for (const each of group.members)
    if (each !== piece && counts(group, each, piece) && (host === undefined || isNear(group, each, host)))
      count++
  return count
}

/** Members that all have to leave their hosts do not hold each other back. One on a lost host does not run. */
const counts = ({ kind }: Group, { host, stays }: Piece, asking: Piece): boolean =>
  host !== undefined &&
  host.state !== 'lost' &&
  (kind === 'apart' || !host.isLeft || !asking.host?.isLeft || stays !== undefined)

const isNear = ({ by }: Group, member: Piece, host: Host): boolean =>
  member.host === host || (by !== 'host' && placeOf(member.host as Host, by) === placeOf(host, by))
