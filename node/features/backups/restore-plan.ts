/**
 * Decides what `backup restore` does without `--as`, based on what the sites report about the backup's VM and its
 * twins. It changes nothing.
 *
 *   found       that VM goes back to the backup. Refused if its host was removed
 *   gone        a new VM at its site; at this site if the mesh lacks the VM's site
 *   unknown     refused. With --force a new VM, at this site if its own is silent
 *   ambiguous   refused
 */
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import type { FoundVm } from '../../rpc/call.ts'
import type { Params } from '../../rpc/operations.ts'
import { isRemoved } from '../../state/mesh.ts'
import { hostsBeingReplaced } from '../../state/spares.ts'
import { askSite, findSite, type Site, sitesWithPeers } from '../../toolkit/ask-site.ts'
import { CHOICES_MAX, connectedOf, find, fullNameOf, nameOfPeer, splitName } from '../../toolkit/lookup.ts'
import { type Machine, resolveMachine } from '../../toolkit/resolver.ts'
import type { Chosen } from './selection.ts'
import type { Context } from './context.ts'
import { whyNotExact, whyNotWholePoint } from '../../rpc/exact-names.ts'
import { VM_ID } from '../../rpc/operations/row.ts'

export type RestorePlan =
  | { readonly kind: 'in place'; readonly vm: FoundVm }
  | { readonly kind: 'new'; readonly site: Site }

type Order = Params<'backup.restore'>

const AS_COPY = '--as NAME makes a copy without a network'

export function* planRestore(context: Context, order: Order, chosen: Chosen): Routine<RestorePlan> {
  const { name, vm } = chosen.backup.point
  const plan = decide(context, order, chosen, yield* resolveMachine(context, vm, chosen.twins))
  if (plan.kind === 'in place')
    return isStranded(context, plan.vm) ? refuse({ code: 'USAGE', ...whyStranded(context, plan.vm) }) : plan
  const namesake = yield* askSite(context, plan.site, 'vm.find', { name })
  return namesake.vm?.name === name ? refuseName(context, order, chosen, plan.site) : plan
}

function decide(
  context: Context,
  order: Order,
  chosen: Chosen,
  { silent, unheard: [unheard], vms }: Machine,
): RestorePlan {
  const first = vms.find((vm) => !isStranded(context, vm)) ?? vms[0]
  if (first !== undefined)
    return order.ifGone ? { kind: 'in place', vm: first } : inPlace(context, order, chosen, vms)
  const wanted = order.to ?? chosen.site
  if (silent.length > 0 && !order.force) {
    // With --all, --force alone restores no VM at another site, so the advice must include --to.
    const needsSite = order.ifGone && order.to === undefined && silent.includes(wanted)
    const flags = needsSite ? `--force --site ${wanted} --to SITE` : '--force'
    const copy = order.ifGone ? '' : `; ${AS_COPY}`
    const next = `the same command when that site is back, or with ${flags} once you know that the VM does not run there${copy}`
    refuse({ code: 'VM_UNKNOWN', vm: nameOf(chosen), sites: silent, next })
  }
  if (unheard !== undefined && !order.force) {
    const why = `${nameOf(chosen)} may run on ${unheard}, which has not reported its VMs since its site's log was recovered`
    const next =
      'the same command when that host is back or removed, or with --force once you know that the VM does not run there'
    refuse({ code: 'USAGE', why, next })
  }
  const site = sitesWithPeers(context).find(({ name }) => name === wanted)
  if (site !== undefined && (order.to !== undefined || !silent.includes(wanted))) return { kind: 'new', site }
  if (order.to !== undefined) refuse({ code: 'NOT_FOUND', what: 'site', name: order.to })
  // With --all there is no fallback to this site. The VMs of all missing sites would end up here, and their names would
  // collide.
  if (order.ifGone && wanted !== '') {
    const { next, why } = whyNotAtHome(context, chosen)
    refuse({ code: 'USAGE', why, next: `${next}, or add --site ${wanted} --to SITE` })
  }
  return { kind: 'new', site: findSite(context) }
}

/**
 * Chooses the existing VM to restore in place. A twin of the backup's VM is overwritten only if the operator has named
 * that twin.
 */
function inPlace(
  context: Context,
  order: Order,
  { backup: { point } }: Chosen,
  vms: readonly FoundVm[],
): RestorePlan {
  const named = find('vm', order.name, vms, context.config.identity.siteName)
  if (!named.ok && named.failure.code === 'AMBIGUOUS') refuse(named.failure)
  const { site } = splitName(order.name)
  const vm = named.ok
    ? named.value
    : vms.find((each) => each.id === point.vm && each.site === (site ?? each.site))
  if (vm === undefined) {
    const names = vms.slice(0, CHOICES_MAX).map(fullNameOf)
    const why = `${order.name} lives on as ${names.join(' and ')}`
    refuse({
      code: 'USAGE',
      why,
      next: `godwit backup restore ${order.path} ${names[0]} --point ${point.id}`,
    })
  }
  // The id of a twin names the same machine, so only a name can be a guess.
  if (!VM_ID.test(order.name)) refuseIf(whyNotExact('vm', order.name, vm, context.config.identity.siteName))
  refuseIf(whyNotWholePoint(order.point, point))
  if (vm.site === (order.to ?? vm.site)) return { kind: 'in place', vm }
  const why = `--to is for a VM that is gone, and the mesh has ${fullNameOf(vm)}`
  refuse({ code: 'USAGE', why, next: `godwit vm move ${fullNameOf(vm)} --to ${order.to}` })
}

export const isStranded = ({ agreement }: Context, { host }: FoundVm): boolean =>
  isRemoved(agreement.mesh.state, host)

/**
 * Says why a VM whose host was removed is not restored. The operator must give the VM up explicitly, because a standby copy
 * or a replica may be newer than the backup.
 */
export function whyStranded(context: Context, vm: FoundVm): { why: string; next: string } {
  const name = fullNameOf(vm)
  if (hostsBeingReplaced(context.agreement.mesh.state).includes(vm.host))
    return {
      why: `a spare is still replacing the host of ${name}`,
      next: 'the same command when godwit job list shows that it has ended',
    }
  return {
    why: `${name} is still recorded on ${nameOfPeer(context, vm.host)}, which was removed`,
    next: `godwit vm failover ${name} --force if it has a copy or a replica; otherwise godwit vm delete ${name} --force, and then the same command`,
  }
}

/**
 * Refuses a restore because another VM has the name. Renaming or deleting that VM is advised only at the backup's own
 * site, where it is the replacement. A VM of that name at another site is unrelated, and must stay.
 */
function refuseName(context: Context, order: Order, chosen: Chosen, site: Site): never {
  const other = `${site.name}/${chosen.backup.point.name}`
  const taken = `another VM is named ${other}, and this backup is not of it`
  const refuseWith = (why: string, next: string): never =>
    refuse({ code: 'USAGE', why, next: order.ifGone ? next : `${next}; ${AS_COPY}` })
  if (site.name === chosen.site)
    return refuseWith(
      taken,
      `godwit vm rename ${other} NAME, or godwit vm delete ${other}, and then the same command`,
    )
  const elsewhere = 'name a site without such a VM in --to'
  if (order.to !== undefined || chosen.site === '') return refuseWith(taken, elsewhere)
  const { next, why } = whyNotAtHome(context, chosen)
  return refuseWith(`${why}, nor at this one: ${taken}`, `${next}, or ${elsewhere}`)
}

/** Explains why a VM cannot be restored at its own site, which is missing or has not answered from a current log. */
function whyNotAtHome(context: Context, chosen: Chosen): { why: string; next: string } {
  const site = sitesWithPeers(context).find(({ name }) => name === chosen.site)
  const answers =
    site && (site.id === context.config.identity.site || connectedOf(context, site.id).length > 0)
  const why = `${nameOf(chosen)} cannot come back at its site`
  return answers
    ? {
        why: `${why}, which has no leader`,
        next: `godwit raft health --group site/${chosen.site} to see what it needs`,
      }
    : { why: `${why}, of which no peer answers`, next: `join a host to site ${chosen.site}` }
}

const nameOf = ({ backup: { point }, site }: Chosen): string =>
  site === '' ? point.name : `${site}/${point.name}`
