/**
 * Decides what `backup restore` does without `--as`, by what the sites say of the backup's VM and its twins. It changes nothing.
 *
 *   found       that VM goes back to the backup. Refused if its host was removed
 *   gone        a new VM at its site; at this one if the mesh lacks that
 *   unknown     refused. With --force a new VM, at this site if its own is silent
 *   ambiguous   refused
 */
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { FoundVm } from '../../rpc/call.ts'
import type { Params } from '../../rpc/operations.ts'
import { isRemoved } from '../../state/mesh.ts'
import type { Context } from '../../toolkit/context.ts'
import { CHOICES_MAX, connectedOf, find, fullNameOf, nameOfPeer, splitName } from '../../toolkit/lookup.ts'
import { askSite, findSite, type Site, sitesWithPeers } from '../../toolkit/old/ask-site.ts'
import { type Machine, resolveMachine } from '../../toolkit/old/resolver.ts'
import { next } from './backup-jobs.ts'
import type { Chosen } from './selection.ts'

export type RestorePlan =
  | { readonly kind: 'in place'; readonly vm: FoundVm }
  | { readonly kind: 'new'; readonly site: Site }

type Order = Params<'backup.restore'>

const AS_COPY = '--as NAME makes a copy without a network'

export function planRestore(context: Context, order: Order, chosen: Chosen, done: Done<RestorePlan>): void {
  const { name, vm } = chosen.backup.point
  resolveMachine(context, vm, chosen.twins, (machine) => {
    const plan = decide(context, order, chosen, machine)
    if (!plan.ok) return done(plan)
    if (plan.value.kind === 'in place')
      return done(isStranded(context, plan.value.vm) ? refuseStranded(context, plan.value.vm) : plan)
    const { site } = plan.value
    askSite(
      context,
      site,
      ['vm.find', { name }],
      next(done, (found) => done(found.vm?.name === name ? refuseName(context, order, chosen, site) : plan)),
    )
  })
}

function decide(
  context: Context,
  order: Order,
  chosen: Chosen,
  { silent, unheard: [unheard], vms }: Machine,
): Outcome<RestorePlan> {
  const first = vms.find((vm) => !isStranded(context, vm)) ?? vms[0]
  if (first !== undefined)
    return order.ifGone ? ok({ kind: 'in place', vm: first }) : inPlace(context, order, chosen, vms)
  const wanted = order.to ?? chosen.site
  if (silent.length > 0 && !order.force) {
    // With --all, force alone takes no VM to another site.
    const needsSite = order.ifGone && order.to === undefined && silent.includes(wanted)
    const flags = needsSite ? `--force --site ${wanted} --to SITE` : '--force'
    const copy = order.ifGone ? '' : `; ${AS_COPY}`
    const way = `the same command when that site is back, or with ${flags} once you know that the VM does not run there${copy}`
    return failed({ code: 'VM_UNKNOWN', vm: nameOf(chosen), sites: silent, next: way })
  }
  if (unheard !== undefined && !order.force) {
    const why = `${nameOf(chosen)} may run on ${unheard}, which has not reported its VMs since its site's log was recovered`
    const way =
      'the same command when that host is back or removed, or with --force once you know that the VM does not run there'
    return failed({ code: 'USAGE', why, next: way })
  }
  const site = sitesWithPeers(context).find(({ name }) => name === wanted)
  if (site !== undefined && (order.to !== undefined || !silent.includes(wanted)))
    return ok({ kind: 'new', site })
  if (order.to !== undefined) return failed({ code: 'NOT_FOUND', what: 'site', name: order.to })
  // The VMs of all missing sites would end up here, and their names would collide.
  if (order.ifGone && wanted !== '') {
    const { way, why } = whyNotAtHome(context, chosen)
    return failed({ code: 'USAGE', why, next: `${way}, or add --site ${wanted} --to SITE` })
  }
  return ok({ kind: 'new', site: findSite(context) })
}

/** A twin goes back only if the operator has named it. */
function inPlace(
  context: Context,
  order: Order,
  { backup: { point } }: Chosen,
  vms: readonly FoundVm[],
): Outcome<RestorePlan> {
  const named = find('vm', order.name, vms, context.config.identity.siteName)
  if (!named.ok && named.failure.code === 'AMBIGUOUS') return named
  const { site } = splitName(order.name)
  const vm = named.ok
    ? named.value
    : vms.find((each) => each.id === point.vm && each.site === (site ?? each.site))
  if (vm === undefined) {
    const names = vms.slice(0, CHOICES_MAX).map(fullNameOf)
    const why = `${order.name} lives on as ${names.join(' and ')}`
    return failed({
      code: 'USAGE',
      why,
      next: `godwit backup restore ${order.path} ${names[0]} --point ${point.id}`,
    })
  }
  if (vm.site === (order.to ?? vm.site)) return ok({ kind: 'in place', vm })
  const why = `--to is for a VM that is gone, and the mesh has ${fullNameOf(vm)}`
  return failed({ code: 'USAGE', why, next: `godwit vm move ${fullNameOf(vm)} --to ${order.to}` })
}

const isStranded = ({ agreement }: Context, { host }: FoundVm): boolean =>
  isRemoved(agreement.mesh.state, host)

/** The operator gives the VM up, because a copy or a replica may be newer than the backup. */
function refuseStranded(context: Context, vm: FoundVm): Outcome<never> {
  const name = fullNameOf(vm)
  const why = `${name} is still recorded on ${nameOfPeer(context, vm.host)}, which was removed`
  const way = `godwit vm failover ${name} --force if it has a copy or a replica; otherwise godwit vm delete ${name} --force, and then the same command`
  return failed({ code: 'USAGE', why, next: way })
}

/** Only a namesake at the VM's own site has taken its place. One at another site has nothing to do with it, and must stay. */
function refuseName(context: Context, order: Order, chosen: Chosen, site: Site): Outcome<never> {
  const other = `${site.name}/${chosen.backup.point.name}`
  const taken = `another VM is named ${other}, and this backup is not of it`
  const refuse = (why: string, way: string): Outcome<never> =>
    failed({ code: 'USAGE', why, next: order.ifGone ? way : `${way}; ${AS_COPY}` })
  if (site.name === chosen.site)
    return refuse(
      taken,
      `godwit vm rename ${other} NAME, or godwit vm delete ${other}, and then the same command`,
    )
  const elsewhere = 'name a site without such a VM in --to'
  if (order.to !== undefined || chosen.site === '') return refuse(taken, elsewhere)
  const { way, why } = whyNotAtHome(context, chosen)
  return refuse(`${why}, nor at this one: ${taken}`, `${way}, or ${elsewhere}`)
}

/** For a VM whose site is missing or has not answered from a current log. */
function whyNotAtHome(context: Context, chosen: Chosen): { why: string; way: string } {
  const site = sitesWithPeers(context).find(({ name }) => name === chosen.site)
  const answers =
    site && (site.id === context.config.identity.site || connectedOf(context, site.id).length > 0)
  const why = `${nameOf(chosen)} cannot come back at its site`
  return answers
    ? {
        why: `${why}, which has no leader`,
        way: `godwit raft health --group site/${chosen.site} to see what it needs`,
      }
    : { why: `${why}, of which no peer answers`, way: `join a host to site ${chosen.site}` }
}

const nameOf = ({ backup: { point }, site }: Chosen): string =>
  site === '' ? point.name : `${site}/${point.name}`
