/**
 * The records of a mesh that has formed: what its hosts would have on disk if they had joined one after another,
 * followed the mesh's log, and stopped. So a simulation of thousands of peers can skip the joins and begin by starting
 * the peers. The product's own state machine admits the peers, with the commands of `godwit init`, `token create` and
 * `join`.
 */
import { foundAlone, groupsFounded, MESH_GROUP } from '../node/state/genesis.ts'
import { type MeshCommand, MESH } from '../node/state/mesh-machine.ts'
import type { Admission } from '../node/state/mesh-commands/admissions.ts'
import type { Dice } from '../protocols/clock.ts'
import { FEATURE_LEVEL } from '../protocols/features.ts'
import { newSiteId, newUlid, type PeerId } from '../protocols/ids.ts'
import type { Outcome } from '../protocols/outcome.ts'
import { NOBODY } from '../protocols/raft/configuration.ts'
import { envelopeCodec, newEnvelope } from '../protocols/raft/envelope.ts'
import { memberOf, newIncarnation } from '../protocols/raft/member.ts'
import type { Snapshot } from '../protocols/raft/types.ts'
import { initialOps } from '../storage/raft-log.ts'
import type { Identity } from '../storage/records.ts'
import type { Op } from '../storage/store.ts'

type Joining = {
  readonly peer: PeerId
  readonly peerName: string
  readonly siteName: string
  readonly addresses: readonly string[]
  readonly metered?: boolean
}
type Joined = { readonly identity: Identity; readonly first: () => readonly Op[] }

const EXPIRY_MS = 600_000
const TERM = 1

/**
 * Forms a mesh in which `founder` runs `init` and the other peers join.
 * @returns For each peer, the identity and records that `init` or `join` would have written, with the mesh's log.
 */
export function formedMesh(
  [founder, ...others]: readonly [Joining, ...Joining[]],
  wallMs: number,
  dice: Dice,
): Joined[] {
  const mesh = newUlid(wallMs, dice)
  const state = MESH.empty()
  // The genesis, the empty entry of the first leader, and the session in which it proposes come first.
  let index = 3
  const apply = (command: MeshCommand): unknown => {
    index++
    const outcome: Outcome<unknown> = MESH.apply(state, command, FEATURE_LEVEL, wallMs)
    if (!outcome.ok) throw new Error(`${command.kind} fails with ${outcome.failure.code}`)
    return outcome.value
  }
  const identityOf = ({ peer, peerName, siteName }: Joining, site: string, founds: boolean): Identity => ({
    format: 1,
    mesh,
    peer,
    peerName,
    site,
    siteName,
    founds,
  })

  const first = { ...founder, addresses: [...founder.addresses], mesh, site: newSiteId(dice) }
  apply({ kind: 'found', ...first })
  const identities = [{ identity: identityOf(founder, first.site, true), foundsSite: true }]
  for (const each of others) {
    const id = newUlid(wallMs, dice)
    const token = {
      secretHash: mesh
        .toLowerCase()
        .replaceAll(/[^0-9a-f]/g, '0')
        .padEnd(64, '0'),
      nowMs: wallMs,
    }
    const open = { id, siteName: '', expiresMs: wallMs + EXPIRY_MS, issuer: founder.peer, makesRoom: true }
    apply({ kind: 'token-create', ...token, ...open, limited: false })
    const terms = { ...each, addresses: [...each.addresses], tokenId: id, newSite: newSiteId(dice) }
    const { site, founder: foundsSite } = apply({ kind: 'admit', ...token, ...terms }) as Admission
    identities.push({ identity: identityOf(each, site, false), foundsSite })
  }
  for (const { peer, addresses, metered } of [founder, ...others])
    if (metered === true) apply({ kind: 'peer-update', peer, addresses: [...addresses], metered })

  const voter = memberOf(founder.peer, newIncarnation(dice))
  const envelope = { ...newEnvelope(state), clockMs: wallMs, level: FEATURE_LEVEL }
  const snapshot: Snapshot = {
    index,
    term: TERM,
    configuration: { ...NOBODY, voters: [voter] },
    data: envelopeCodec(MESH).encode(envelope),
  }
  const log = { hardState: { term: TERM, vote: '', commit: index }, snapshot, entries: [] }
  return identities.map(({ identity, foundsSite }) => {
    const member = identity.founds ? voter : memberOf(identity.peer, newIncarnation(dice))
    const sites = groupsFounded({ ...identity, founds: false }, foundsSite)
    return {
      identity,
      // The records are built only when they are written, because each peer's records hold a copy of the log.
      first: () => [
        ...initialOps(MESH_GROUP, { member, generation: 0 }, log),
        ...foundAlone(sites, identity.peer, dice),
      ],
    }
  })
}
