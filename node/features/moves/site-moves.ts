/**
 * Handles `site evacuate` and `site return`. Both only choose the VMs, and start a plan of ordinary moves. The mesh's
 * log remembers where each VM came from (node/state/former-homes.ts), so a repeated command goes on with the VMs that
 * are left.
 */
import { SITE_VMS_MAX } from '../../../protocols/limits.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { compare } from '../../base/collections.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import type { Asset } from '../../state/estate-records.ts'
import { homeOf, type MeshState } from '../../state/mesh.ts'
import { absencesOf, renamed, returningVms, wayBackTo } from '../../state/returning-vms.ts'
import { isLimited } from '../../state/access/site-rights.ts'
import { hasReplicaAt } from '../../state/turned-rule.ts'
import { movesHome } from '../../toolkit/arriving-vms.ts'
import { assetsOfVm, recordLeft } from '../../toolkit/assets.ts'
import { askSite, findSite, type Site, SITES_AT_ONCE } from '../../toolkit/ask-site.ts'
import { catchUp, changeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { findTarget } from '../../toolkit/lookup.ts'
import { lacksRole } from '../../toolkit/own-rights.ts'
import { freeNames } from '../../vm/free-names.ts'
import type { Context, Handlers } from './context.ts'
import { planMoves } from './plans/plans.ts'

type SiteMoves = Answer<'site.return'>

type Vm = { readonly id: string; readonly name: string }

export const SITE_MOVES = {
  *'site.evacuate'(context, { params: { dryRun, name, ...terms } }) {
    const site = yield* checkedSite(context, 'site evacuate', name)
    const target = terms.to === 'auto' ? site.id : must(findTarget(context, terms.to)).site
    if (target === site.id) {
      const why = `--to ${terms.to}: name another site than ${site.name}`
      refuse({ code: 'USAGE', why, next: 'godwit site list' })
    }
    const leaving = yield* vmsAt(context, site)
    const there = yield* vmsAt(context, findSite(context, target))
    const renames = renamesOf(context.agreement.mesh.state, site, target, leaving, there)
    const vms = leaving.map((vm) => ({ ...vm, site: site.name, as: renamed(renames, vm.name) }))
    const moves = { ...terms, evacuates: site.name, ...(Object.keys(renames).length > 0 && { renames }) }
    return yield* start(context, { site: site.name, vms, clears: [] }, moves, dryRun)
  },

  *'site.return'(context, { params: { dryRun, name, ...terms } }) {
    const { mesh } = context.agreement
    const site = yield* checkedSite(context, 'site return', name)
    // A site that does not answer must not get replicas later, when nobody knows who has switched it on.
    yield* askSite(context, site, 'host.abilities', {})
    const byHome = Map.groupBy(returningVms(mesh.state, site.id), ({ at }) => at)
    const found = yield* parallel(
      byHome,
      function* ([at, away]) {
        const home = findSite(context, at)
        // The VMs of a silent site are tried all the same, so that each move says what is wrong.
        const listed = yield* attempt(vmsAt(context, home))
        const vms = listed.ok ? listed.value.filter(({ id }) => away.some((each) => each.id === id)) : away
        return vms.map(({ id, name: now }) => {
          const as = renamed(wayBackTo(mesh.state, id, site.id)?.names ?? {}, now)
          return { id, name: now, site: home.name, as }
        })
      },
      SITES_AT_ONCE,
    )
    const clears = heldVms(mesh.state, site.id).map((id) => mesh.state.moves[id]?.name ?? id)
    if (clears.length > 0) yield* changeMesh(context, { kind: 'site-return', site: site.id }, dryRun)
    if (!dryRun) yield* recordLeft(context, site.id, site.id, lostFolders(mesh.state, site.id))
    const moves = { ...terms, to: site.name, returns: true } as const
    return yield* start(context, { site: site.name, vms: found.flat(), clears }, moves, dryRun)
  },
} satisfies Handlers

function* checkedSite(context: Context, command: string, name: string): Routine<Site> {
  refuseIf(lacksRole(context, command, 'operator'))
  yield* tryToCatchUp(context, 'site')
  yield* catchUp(context, 'mesh')
  return findSite(context, name)
}

/**
 * Asks a site for its VMs, because its digest may be outdated. The mesh's log corrects the answer, because a site
 * records a move only after that log has.
 */
function* vmsAt(context: Context, site: Site): Routine<Vm[]> {
  const listed: Vm[] = []
  while (listed.length < SITE_VMS_MAX) {
    const page = yield* askSite(context, site, 'vm.page', { of: 'site', after: listed.at(-1)?.id ?? '' })
    listed.push(...page.vms)
    if (!page.more || page.vms.length === 0) break
  }
  const { state } = context.agreement.mesh
  const unlisted = movesHome(state).filter(
    ({ to, vm }) => to === site.id && !listed.some(({ id }) => id === vm),
  )
  // The mesh's log forgets the move of a deleted VM a moment after the site has deleted it.
  const arrived = yield* parallel(unlisted, function* ({ name, vm: id }) {
    const { deleted = [] } = yield* askSite(context, site, 'vm.find', { name: id })
    return deleted.includes(id) ? [] : [{ id, name }]
  })
  const names = new Map([...arrived.flat(), ...listed].map(({ id, name }) => [id, name]))
  return [...names]
    .flatMap(([id, name]) => (homeOf(state, id).site === site.id ? { id, name } : []))
    .sort((a, b) => compare(a.name, b.name))
}

/**
 * Returns the names that VMs get at the site `target`, where they differ. VMs that an earlier run of the command has
 * moved are included, because the remaining VMs may depend on them.
 */
function renamesOf(
  mesh: MeshState,
  site: Site,
  target: string,
  leaving: readonly Vm[],
  there: readonly Vm[],
): Record<string, string> {
  const earlier = there.flatMap(({ id }) => {
    const last = absencesOf(mesh, id).at(-1)
    return last?.site === site.id ? Object.entries(last.names).map(([now, was]) => [was, now] as const) : []
  })
  // A VM that the evacuation takes home gets its old name again.
  const wanted = leaving.map(({ id, name }) => ({
    id,
    name: renamed(wayBackTo(mesh, id, target)?.names ?? {}, name),
  }))
  const free = freeNames(new Set(there.map(({ name }) => name)), site.name, wanted)
  const names = new Map([...earlier, ...leaving.map(({ name }, at) => [name, free[at] ?? name] as const)])
  return Object.fromEntries([...names].filter(([was, now]) => was !== now))
}

/** Returns the folders of the returning containers whose old host is gone. */
const lostFolders = (mesh: MeshState, site: string): Asset[] =>
  returningVms(mesh, site).flatMap(({ id }) => {
    const move = mesh.moves[id]
    const isHostThere = (wayBackTo(mesh, id, site)?.host ?? '') in mesh.peers
    return isHostThere || !move?.spec ? [] : assetsOfVm(id, move).filter(({ kind }) => kind === 'folder')
  })

/** Returns the VMs whose replicas do not go to a limited site until `site return` (turned-rule.ts). */
function heldVms(mesh: MeshState, site: string): string[] {
  if (!isLimited(mesh, site)) return []
  return Object.entries(mesh.formerHomes ?? {}).flatMap(([vm, { anchor, isCleared }]) => {
    const at = homeOf(mesh, vm).site
    if (anchor?.site !== site || at === site || isCleared === true) return []
    return anchor.wasLost || hasReplicaAt(mesh, anchor, at) ? vm : []
  })
}

function* start(
  context: Context,
  answer: SiteMoves,
  terms: Omit<Params<'vm.move-batch'>, 'isEager' | 'names'>,
  dryRun: boolean,
): Routine<SiteMoves> {
  if (answer.vms.length === 0) return answer
  const moves = { ...terms, names: answer.vms.map(({ id }) => id), isEager: false }
  if (dryRun) return { ...answer, moves }
  const started = yield* attempt(planMoves(context, moves))
  // The command line runs a plan that no log can store.
  if (!started.ok && started.failure.code === 'UNSUPPORTED') return { ...answer, moves }
  return { ...answer, moves, ...must(started) }
}
