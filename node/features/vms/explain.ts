/**
 * Handles `vm explain`, which shows how well each host of a site suits a VM. Any peer of the site answers, so the
 * command works without a leader.
 */
import { ok, refuseIf } from '../../../protocols/outcome.ts'
import { spelled } from '../../../protocols/wording/phrases.ts'
import { compare } from '../../base/collections.ts'
import type { Routine } from '../../base/routine.ts'
import type { Host } from '../../placement/filters.ts'
import { requestOf, supposing } from '../../placement/hosts.ts'
import { withMachine } from '../../placement/new-machine.ts'
import { verdictsOn } from '../../placement/place.ts'
import { pointsAt } from '../../placement/rules.ts'
import type { HostVerdict } from '../../rpc/operations/placement.ts'
import { passToSite } from '../../toolkit/ask-site.ts'
import { atSite, SETTLE_MS } from '../../toolkit/forwarding.ts'
import { findVm } from '../../toolkit/lookup.ts'
import { withoutDiskHistory } from '../../vm/disk-slots.ts'
import { staysOnHost } from '../../vm/runtime-limits.ts'
import { specOf, writeSpec } from '../../vm/spec/stored-spec.ts'
import { learnHosts } from '../placement/host-abilities.ts'
import { hostsWithoutLoad, reachableHosts, withFreePorts } from '../placement/reachable-hosts.ts'
import { refusesRules } from '../placement/rule-checks.ts'
import { explainedTerms } from '../placement/terms.ts'
import { checkedDisks } from './creation.ts'
import type { Context, Handlers } from './context.ts'
import { because } from '../../../protocols/causes.ts'

export const EXPLANATIONS = {
  *'vm.explain'(context, call) {
    const found = call.found ? ok(call.found) : findVm(context, call.params.name)
    // The request goes to the site instead of the VM's host, which may be the one peer there that runs an older
    // release.
    if (found.ok && found.value.siteId !== context.config.identity.site) {
      const { id: name, site, siteId } = found.value
      const byId = { ...call, params: { name } }
      return yield* passToSite(context, { id: siteId, name: site }, byId, { timeoutMs: SETTLE_MS })
    }
    const vm = yield* atSite(context, call)
    const abilities = yield* learnHosts(context, specOf(vm).placement)
    // The VM's current host is scored as if the VM were not on it, like the other hosts.
    const hosts = supposing(hostsWithoutLoad(context, abilities), [], vm.id)
    const isPinned = staysOnHost(specOf(vm))
    const open = hosts.map((host) =>
      isPinned && host.id !== vm.host
        ? { ...host, available: false, ...because('pinned', `${vm.name} is pinned`) }
        : host,
    )
    return yield* explain(context, vm, open)
  },

  *'spec.explain'(context, { params }) {
    const { cloudInit: _, ...written } = withoutDiskHistory(params.spec)
    const disks = checkedDisks(context, written)
    refuseIf(refusesRules(context, written))
    const hosts = reachableHosts(context, yield* learnHosts(context, written.placement))
    const spec = writeSpec(withMachine(written, hosts))
    return yield* explain(context, { name: written.name, spec, disks }, hosts)
  },
} satisfies Handlers

const tenths = (points: number): number => Math.round(points * 10) / 10 + 0

/** Returns the verdict on each host, the best host first. The VM's current host wins a tie. */
function* explain(
  context: Context,
  vm: Parameters<typeof requestOf>[0] & { host?: string },
  hosts: readonly Host[],
): Routine<HostVerdict[]> {
  const demand = requestOf(vm)
  const request = vm.host === undefined ? { ...demand, addedMemoryMiB: demand.memoryMiB } : demand
  const terms = yield* explainedTerms(context, request, hosts)
  const verdicts = verdictsOn(request, withFreePorts(context, hosts, vm), terms)
  const all = verdicts.map(({ cause, host, verdict }) => ({
    host,
    verdict,
    view: {
      host: host.name,
      id: host.id,
      site: context.config.identity.siteName,
      isPresent: host.id === vm.host,
      ...(cause && { cause }),
    },
  }))
  const scored = all
    .flatMap(({ verdict, ...rest }) => (verdict.refusal === undefined ? [{ ...verdict, ...rest }] : []))
    .sort((a, b) => b.score - a.score || Number(b.view.isPresent) - Number(a.view.isPresent))
    .map(({ host, parts: { rules, ...others }, score, view }, at) => {
      const named = [...pointsAt(host, request), ...(terms.parts.get(host.id) ?? [])]
      const rest = rules - named.reduce((sum, { points }) => sum + points, 0)
      const parts = [
        ...Object.entries(others).map(([of, points]) => ({ of, points: tenths(points) })),
        ...named.map(({ points, rule }) => ({ of: rule, points: tenths(points) })),
        { of: 'other rules', points: tenths(rest) },
      ].filter(({ of, points }) => of === 'memory' || points !== 0)
      return { ...view, isChosen: at === 0, score: tenths(score), parts, refusal: '' }
    })
  const refused = all.flatMap(({ verdict: { refusal }, view }) =>
    refusal === undefined
      ? []
      : [{ ...view, isChosen: false, score: null, parts: [], refusal: spelled(refusal) }],
  )
  return [...scored, ...refused.sort((a, b) => compare(a.host, b.host))]
}
