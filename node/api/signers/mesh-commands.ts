/**
 * Commands of the mesh's log that act on one site, and the signature that they need if that site names signers and a
 * peer of another site proposes them. The proposing peer checks that, and so does the first voter that gets the
 * proposal.
 */
import { isPostdated } from '../../../protocols/dates.ts'
import { compareHomes } from '../../../protocols/epoch.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { MESH, type MeshCommand } from '../../state/mesh-machine.ts'
import { homeOf, type MeshState, peersOfSite, siteNamed } from '../../state/mesh.ts'
import { isUnheard } from '../../state/recovery.ts'
import { isGivenUp, namesSigners, signersOf } from '../../state/access/signers.ts'
import { isLimited } from '../../state/access/site-rights.ts'
import { findHosts, findTarget, meansPeer } from '../../toolkit/lookup.ts'
import { type Covers, meansVm, type Typed } from './requests.ts'
import type { Context } from '../../features/context.ts'

type Row<Command> = {
  readonly site: (mesh: MeshState, command: Command, wallMs: number) => string | undefined
  /**
   * Returns whether a signed command authorises this log command. If it is absent, only the site's own hosts may
   * propose the command.
   */
  readonly covers?: (context: Context, command: Command, typed: Typed) => boolean
}

/**
 * The commands of the mesh's log that need a signature if the site that they act on names signers, and a peer of
 * another site proposes them. test/node/api/signers.test.ts gives the reason for each command that has no row.
 */
export const GUARDED: { readonly [K in MeshCommand['kind']]?: Row<MeshCommand & { kind: K }> } = {
  'token-create': { site: (mesh, { siteName }) => siteNamed(mesh, siteName)?.id },
  admit: { site: (mesh, { siteName }) => siteNamed(mesh, siteName)?.id },
  'peer-drain': {
    site: ({ peers }, { peer }) => peers[peer]?.site,
    covers: (context, { draining, peer }, { method, params }) =>
      (method === 'peer.remove' || (method === 'peer.drain' && params.undo !== draining)) &&
      !params.dryRun &&
      meansPeer(context, params.name, peer),
  },
  'peer-remove': {
    // A theft ends the hosts that a removed peer has admitted, so the site of that peer guards it too.
    site: ({ peers, removed }, { peer, stolenMs }) =>
      (peers[peer] ?? (stolenMs === undefined ? undefined : removed?.[peer]))?.site,
    covers(context, { peer, stolenMs }, { method, params }) {
      if (method !== 'peer.remove' || params.dryRun) return false
      if (stolenMs === undefined) return meansPeer(context, params.name, peer)
      const hosts = findHosts(context, params.name)
      return hosts.ok && hosts.value.some(({ id }) => id === peer)
    },
  },
  'site-overdraw': {
    site: (_, { site }) => site,
    covers: (context, { site }, { method, params }) =>
      method === 'site.overdraw' && !params.dryRun && meansSite(context, params.name, site),
  },
  'site-limit': {
    site: (_, { site }) => site,
    covers: (context, { site = '' }, { method, params }) =>
      method === 'site.limit' && !params.dryRun && meansSite(context, params.name ?? '', site),
  },
  'site-give-up': {
    site: (_, { site }) => site,
    covers(context, { site, to, vm }, { method, params }) {
      if (method === 'vm.failover')
        return (
          vm !== undefined &&
          params.force &&
          params.as === undefined &&
          meansVm(context, params.name, vm) &&
          (params.to === undefined || meansSite(context, params.to, to))
        )
      return (
        (method === 'site.recover.mesh' || (method === 'site.recover' && params.force && !params.drill)) &&
        meansSite(context, params.name, site) &&
        (params.to === 'auto' || meansSite(context, params.to, to))
      )
    },
  },
  'vm-recover': {
    site({ sites }, { from, to, vm }, nowMs) {
      return isGivenUp(sites[from]?.givenUp, { vm, to, nowMs }) ? undefined : from
    },
  },
  'present-grant': {
    site(mesh, { epoch, peer, vm }) {
      const home = homeOf(mesh, vm)
      const move = mesh.moves[vm]
      const mayBeLostTake = isUnheard(mesh, peer) || (move?.state === 'intended' && move.host === peer)
      return mayBeLostTake || compareHomes(epoch, home.epoch) <= 0 ? undefined : home.site
    },
  },
  'site-generation': { site: (_, { site }) => site },
  'way-open': { site: ({ peers }, { host }) => peers[host]?.site },
  'way-close': { site: ({ peers }, { host }) => peers[host]?.site },
}

/**
 * Returns the keys that can remove a site's hosts, or limit the site. A thief can configure a new key on a stolen host.
 * That must neither protect the host from removal, nor let the thief remove other hosts.
 *
 * So two more kinds of keys count: keys that the site has recently dropped, and keys that the mesh's first site shares
 * with all other sites that name signers. A limited site needs no signature, unless a trusted site shares one of its
 * keys.
 */
export function removersOf(mesh: MeshState, site: string, wallMs: number): string[] {
  const formerOf = (id: string): string[] =>
    peersOfSite(mesh, id).flatMap((peer) => {
      const { keys = [], untilMs = 0 } = mesh.peers[peer]?.formerSigners ?? {}
      return wallMs <= untilMs ? keys : []
    })
  const own = [...signersOf(mesh, site), ...formerOf(site)]
  const others = Object.values(mesh.sites).filter(
    ({ id, limits }) => id !== site && limits === undefined && namesSigners(mesh, id),
  )
  if (isLimited(mesh, site)) {
    const keys = others.flatMap(({ id }) => signersOf(mesh, id))
    return own.some((key) => keys.includes(key)) ? [...own, ...keys] : []
  }
  const first = others.find(({ founder, id }) => founder === mesh.founder && formerOf(id).length === 0)
  const isAgreed = (key: string): boolean => others.every(({ id }) => signersOf(mesh, id).includes(key))
  return [...own, ...(first === undefined ? [] : signersOf(mesh, first.id).filter(isAgreed))]
}

/**
 * Returns a failure if a host drops a signer under a date that is over a day off. A wrong clock, or a thief, could
 * otherwise shorten the time for which the host's former signers can remove it.
 */
export function refusesMisdated(
  { agreement: { mesh } }: Context,
  command: MeshCommand,
  nowMs: number,
): Failure | undefined {
  if (command.kind !== 'peer-update') return undefined
  const { nowMs: datedMs = 0, peer, signers = [] } = command
  const dropsSigner = mesh.state.peers[peer]?.signers?.some((key) => !signers.includes(key))
  if (!dropsSigner || !(isPostdated(datedMs, nowMs) || isPostdated(nowMs, datedMs))) return undefined
  const why = 'a host cannot drop a signer while the clocks differ by over a day'
  return { code: 'USAGE', why, next: 'timedatectl on each host' }
}

export const isMeshCommand = (name: string): boolean => Object.hasOwn(MESH.rows, name)

const rowOf = (command: MeshCommand) => (GUARDED[command.kind] ?? {}) as Partial<Row<MeshCommand>>

/** Returns the site that a command acts on, and whose signers must therefore approve it. */
export const guardedSite = (mesh: MeshState, command: MeshCommand, wallMs: number): string | undefined =>
  rowOf(command).site?.(mesh, command, wallMs)

export function demandOfCommand(
  context: Context,
  command: MeshCommand,
  nowMs: number,
): { site: string | undefined; demand: Covers | 'inside' } {
  const { covers } = rowOf(command)
  return {
    site: guardedSite(context.agreement.mesh.state, command, nowMs),
    demand: covers === undefined ? 'inside' : (typed) => covers(context, command, typed),
  }
}

function meansSite(context: Context, typed: string, site: string): boolean {
  const target = findTarget(context, typed)
  return typed === site || (target.ok && target.value.site === site)
}
