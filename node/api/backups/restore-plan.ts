/**
 * Decides what `backup restore` does without `--as`, by what the sites say of the backup's VM and its twins. It changes nothing.
 *
 *   found       that VM goes back to the backup
 *   gone        a new VM at its site; at this one if the mesh lacks that
 *   unknown     refused. With --force a new VM, at this site if its own is silent
 *   ambiguous   refused
 */
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { FoundVm } from '../../rpc/call.ts'
import type { Params } from '../../rpc/operations.ts'
import type { Context } from '../context.ts'
import { CHOICES_MAX, find, fullNameOf, splitName } from '../lookup.ts'
import { askSite, findSite, type Site, sitesWithPeers } from '../sites/ask-site.ts'
import { type Machine, resolveMachine } from '../vms/resolver.ts'
import { next } from './backup-jobs.ts'
import type { Chosen } from './selection.ts'

export type RestorePlan =
  | { readonly kind: 'in place'; readonly vm: FoundVm }
  | { readonly kind: 'new'; readonly site: Site }

type Order = Params<'backup.restore'>

export function planRestore(context: Context, order: Order, chosen: Chosen, done: Done<RestorePlan>): void {
  const { name, vm } = chosen.backup.point
  resolveMachine(context, vm, chosen.twins, (machine) => {
    const plan = decide(context, order, chosen, machine)
    if (!plan.ok || plan.value.kind === 'in place') return done(plan)
    const { site } = plan.value
    askSite(
      context,
      site,
      ['vm.find', { name }],
      next(done, (found) => {
        if (found.vm?.name !== name) return done(plan)
        const other = `${site.name}/${name}`
        const why = `another VM is named ${other}, and this backup is not of it`
        const way = `godwit vm rename ${other} NAME, or godwit vm delete ${other}, and then the same command; --as NAME makes a copy without a network`
        done(failed({ code: 'USAGE', why, next: way }))
      }),
    )
  })
}

function decide(
  context: Context,
  order: Order,
  chosen: Chosen,
  { silent, vms }: Machine,
): Outcome<RestorePlan> {
  const [first] = vms
  if (first !== undefined)
    return order.ifGone ? ok({ kind: 'in place', vm: first }) : inPlace(context, order, chosen, vms)
  if (silent.length > 0 && !order.force) {
    const way =
      'the same command with --force, once you know that it does not run there; --as NAME makes a copy without a network'
    return failed({ code: 'VM_UNKNOWN', vm: order.name, sites: silent, next: way })
  }
  const wanted = order.to ?? chosen.site
  const site = sitesWithPeers(context).find(({ name }) => name === wanted)
  if (site !== undefined && (order.to !== undefined || !silent.includes(wanted)))
    return ok({ kind: 'new', site })
  if (order.to !== undefined) return failed({ code: 'NOT_FOUND', what: 'site', name: order.to })
  // The VMs of all missing sites would end up here, and their names would collide.
  if (order.ifGone && wanted !== '') {
    const why = `${wanted}/${chosen.backup.point.name} cannot come back at its site, of which no peer answers`
    const way = `join a host to site ${wanted}, or add --site ${wanted} --to ${context.config.identity.siteName}`
    return failed({ code: 'USAGE', why, next: way })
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
