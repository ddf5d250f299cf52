/**
 * Decides which commands of the mesh's log a peer of a limited site may propose. A command without a row in the table
 * is for trusted sites.
 */
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import type { MeshCommand } from '../../state/mesh-machine.ts'
import { type MeshState, siteNamed } from '../../state/mesh.ts'
import type { Rights } from '../../state/access/rights.ts'
import { hasRole, isOnNetwork, isTrusted } from '../../state/access/site-rights.ts'
import { guardedSite } from '../signers/mesh-commands.ts'

/**
 * The role that a command requires at the site with id `at`, or in the whole mesh if `at` is undefined. With `network`,
 * the proposer's site must also be on that network. An undefined `Need` requires nothing.
 */
type Need =
  | { readonly role: Rights['role']; readonly at: string | undefined; readonly network?: string }
  | undefined
type Row<Command> = (mesh: MeshState, command: Command, asker: { site: string; wallMs: number }) => Need

const operator = (at: string | undefined, network?: string): Need => ({
  role: 'operator',
  at,
  ...(network && { network }),
})
const adminOf = (mesh: MeshState, site: string | undefined): Need => ({
  role: 'admin',
  at: siteNamed(mesh, site ?? '')?.id,
})
/** Requires no role, because the command's own rule already restricts a peer to itself, its site or its VMs. */
const own: Row<unknown> = () => undefined
const ofPeer: Row<{ peer: PeerId }> = ({ peers, removed }, { peer }) =>
  operator((peers[peer] ?? removed?.[peer])?.site)
const ofSite: Row<{ site: string }> = (_, { site }) => operator(site)
const ofEntry: Row<{ host: PeerId; network: string }> = ({ peers }, { host, network }) =>
  operator(peers[host]?.site, network)
/**
 * The rule for commands that may take a VM away from a site. It requires the operator role at that site, which is the
 * site whose signers guard the command.
 */
const taking: Row<MeshCommand> = (mesh, command, { wallMs }) => {
  const from = guardedSite(mesh, command, wallMs)
  return from === undefined ? undefined : operator(from)
}

export const OF_LIMITED: { readonly [K in MeshCommand['kind']]?: Row<MeshCommand & { kind: K }> } = {
  'peer-update': own,
  'peer-sleep': own,
  'peer-will': own,
  'laptops-inherit': own,
  'laptops-disinherit': own,
  presented: own,
  'image-damaged': own,
  // `admit` and `operator-admit` use a token, whose rights were checked when it was created.
  admit: own,
  'operator-admit': own,
  // The commands of a move need no role, because the destination decides whether it takes the VM.
  'move-intend': own,
  'move-take': own,
  'move-cancel': own,
  'vm-deleted': own,
  'vm-withhold': own,
  // A site that is limited while one of its VMs is armed must still be able to disarm it.
  'lease-disarm': own,
  'vm-ties': own,
  'vm-bar': own,
  'queue-take': own,
  'queue-end': own,
  'move-wish': ({ moves }, { m, vm }) => operator(moves[vm]?.m === m ? moves[vm].from : moves[vm]?.to),
  'present-grant': taking,
  'vm-recover': taking,
  'peer-drain': ofPeer,
  'peer-remove': (mesh, command, asker) =>
    command.stolenMs === undefined ? ofPeer(mesh, command, asker) : operator(undefined),
  'site-escrow': (_, { site }) => ({ role: 'admin', at: site }),
  'assets-left': ofSite,
  'site-overdraw': ofSite,
  'site-give-up': ofSite,
  'site-generation': ofSite,
  'queue-add': ofSite,
  'queue-drop': ({ queue }, { id }) => operator(queue?.find((each) => each.id === id)?.site),
  'token-create': (mesh, { operator: isOperator, rights, siteName }) =>
    adminOf(mesh, isOperator === true ? rights?.site : siteName),
  'token-revoke': (mesh, { id }) => adminOf(mesh, mesh.tokens[id]?.rights?.site ?? mesh.tokens[id]?.siteName),
  'operator-remove': (mesh, { operator: id }) => adminOf(mesh, mesh.operators?.[id]?.rights?.site),
  'operator-set': (mesh, { operator: id, rights }) =>
    adminOf(mesh, rights?.site === mesh.operators?.[id]?.rights?.site ? rights?.site : undefined),
  'blocks-grant': (_, { network, site }) => operator(site, network),
  // All sites report their address blocks after a recovery, so an empty report is accepted from a site that is not on
  // the network.
  'blocks-report': (_, { blocks, network, site }) => operator(site, blocks.length > 0 ? network : undefined),
  'address-return': (_, { held, site }) => operator(site, held.network),
  'way-open': ofEntry,
  'way-close': ({ peers }, { host }) => operator(peers[host]?.site),
}

export function refusesLimited(
  mesh: MeshState,
  from: PeerId,
  command: MeshCommand,
  wallMs: number,
): Failure | undefined {
  // A removed peer is let through here, because the command's own rule refuses it, unless it repeats its own removal.
  if (isTrusted(mesh, from) || mesh.removed?.[from] !== undefined) return undefined
  const site = mesh.peers[from]?.site ?? ''
  const row = OF_LIMITED[command.kind] as Row<MeshCommand> | undefined
  const need = row === undefined ? operator(undefined) : row(mesh, command, { site, wallMs })
  if (need === undefined) return undefined
  const { at, network, role } = need
  const refusal = { code: 'SITE_LIMITED', what: command.kind, site: mesh.sites[site]?.name ?? from } as const
  if (!hasRole(mesh, site, role, at))
    return { ...refusal, ...(at && { role, at: mesh.sites[at]?.name ?? at }) }
  if (network === undefined || isOnNetwork(mesh, site, network)) return undefined
  return { ...refusal, network: mesh.networks?.[network]?.name ?? network }
}
