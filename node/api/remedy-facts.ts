/**
 * What the advice of `godwit status` needs and gossip lacks: the specs of VMs that have a problem, and whether anything is left of those
 * whose host was removed. Nothing is asked while all is well. What is not answered in time stays unknown.
 */
import { all, until } from '../base/tasks.ts'
import { needsDetail } from '../problems/remedies.ts'
import { type Detail, type Known, runningTwinOf } from '../problems/row.ts'
import type { VmView } from '../rpc/views.ts'
import { derived } from '../state/mesh-index.ts'
import type { Context } from './context.ts'
import { findRemains } from './lost-site/remains.ts'
import { findPoints } from './points/catalog.ts'
import { showVms } from './vms/list.ts'
import { findSite } from './sites/ask-site.ts'

/** Two round trips over a slow link. A later answer serves the next request. */
const WAIT_MS = 1_500
/** An open status page asks every few seconds, and a site may pay for each byte. */
const KEPT_MS = 15_000
/** More than `status` names one by one. The others follow once these are mended. */
const VMS_ASKED_MAX = 32

type Facts = { readonly detail?: Detail | undefined; readonly isUnrecoverable?: boolean }
type Inquiry = { readonly atMs: number; facts?: Facts }

/** By the id of a VM, or the name of a site. */
const inquiriesAt = derived((_config: Context['config']) => new Map<string, Inquiry>())

export function withRemedyFacts(context: Context, known: Known, run: (known: Known) => void): void {
  const { clock } = context.ports
  const inquiries = inquiriesAt(context.config)
  for (const [key, { atMs }] of inquiries) if (clock.nowMs() - atMs > KEPT_MS) inquiries.delete(key)
  const details = new Map<string, Detail>()
  const unrecoverable = new Set<string>()
  // A host that sleeps is not asked, and may hold a replica.
  const areAllAwake = known.peers.every(({ state }) => state !== 'asleep')
  const learn = (subject: VmView | string, done: (value: undefined) => void): void => {
    const key = typeof subject === 'string' ? subject : subject.id
    const inquiry = inquiries.get(key) ?? inquire(context, subject)
    inquiries.set(key, inquiry)
    const take = (facts: Facts | undefined): void => {
      if (facts?.detail !== undefined) details.set(key, facts.detail)
      if (facts?.isUnrecoverable === true && areAllAwake) unrecoverable.add(key)
      done(undefined)
    }
    until(clock, Math.max(0, inquiry.atMs + WAIT_MS - clock.nowMs()), () => inquiry.facts, take)
  }
  const subjects = [...known.vms.filter(needsDetail).slice(0, VMS_ASKED_MAX), ...(known.abandonedSites ?? [])]
  all(subjects, learn, () => run({ ...known, details, unrecoverable }))
}

function inquire(context: Context, subject: VmView | string): Inquiry {
  const inquiry: Inquiry = { atMs: context.ports.clock.nowMs() }
  const done = (facts: Facts): void => {
    inquiry.facts = facts
  }
  if (typeof subject === 'string') askAboutSite(context, subject, done)
  else askAboutVm(context, subject, done)
  return inquiry
}

function askAboutSite(context: Context, name: string, done: (facts: Facts) => void): void {
  findRemains(context, findSite(context, name).id, ({ missing, vms }) => {
    const listed = showVms(context)
    const canRecover = vms.some((vm) => !vm.isGone && vm.hasReplica && !runningTwinOf(vm, listed))
    done({ isUnrecoverable: missing.length === 0 && !canRecover })
  })
}

function askAboutVm(context: Context, { hostState, id }: VmView, done: (facts: Facts) => void): void {
  context.rpc.callLocal('vm.show', { name: id }, (shown) => {
    if (!shown.ok) return done({})
    const detail = shown.value
    if (hostState !== 'removed' || detail.vm.copy?.at) return done({ detail })
    findPoints(context, id, false, (found) => {
      const isUnrecoverable = found.ok && found.value.points.length === 0 && found.value.missing.length === 0
      done({ detail, isUnrecoverable })
    })
  })
}
