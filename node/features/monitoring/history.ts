/**
 * Handles `history`, which shows the load of VMs and hosts over time. Each host stores its own history, so the peer
 * that is asked collects it from all connected peers. A VM that has moved appears in the history of several hosts, and
 * its series is merged from them.
 */
import type { z } from 'zod'
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import { finestStepMs, type Points } from '../../observation/history/points.ts'
import { type historyParams, type historyQuestion, HOUR_MS, POINTS_MAX } from '../../rpc/history-params.ts'
import { floorTo, HOST, type Measure, MEASURES, TIERS } from '../../rpc/history-tiers.ts'
import { VM_ID } from '../../rpc/operations/row.ts'
import type { HistoryView, SeriesView } from '../../rpc/views.ts'
import { askPeers } from '../../toolkit/ask-peers.ts'
import { findPeer, findVm } from '../../toolkit/lookup.ts'
import type { Context, Handlers } from './context.ts'

/** The most data points for each VM and host in an answer that covers all of them. 50 VMs then take 30 KB. */
const POINTS_OF_ALL_MAX = 112
/** The time resolutions from which the default for a load history is chosen. */
const STEPS_MS = [10, 30, 60, 300, 900, 1_800, 3_600, 10_800, 43_200, 86_400, 604_800].map((s) => s * 1_000)
const POINTS_USUAL = 48
/** The time for which the load history collected from the hosts is cached. */
const SHARED_MS = 60_000

type Params = z.output<typeof historyParams>

type Question = z.output<typeof historyQuestion>

export const HISTORY = {
  /** @throws GodwitError NOT_FOUND or AMBIGUOUS */
  history(context, { params }) {
    const about = subjectOf(context, params.name)
    const question = questionOf(context.ports.clock.wallMs(), params, about.subject)
    const key = `history ${JSON.stringify({ ...params, ...about })}`
    return context.shared.answer(key, SHARED_MS, () => collect(context, question, about.peer))
  },

  /** Returns this host's load history to another peer. */
  *'history.read'({ loadHistory }, { params }) {
    return { series: shown(yield* loadHistory.points(params)) }
  },
} satisfies Handlers

type About = { readonly subject?: string; readonly peer?: PeerId }

/** Resolves a name to a VM or a host. A deleted VM can still be named by its full id. */
function subjectOf(context: Context, name: string): About {
  if (name === '') return {}
  if (VM_ID.test(name)) return { subject: name }
  const vm = findVm(context, name)
  if (vm.ok) return { subject: vm.value.id }
  const peer = findPeer(context, name)
  if (peer.ok) return { subject: HOST, peer: peer.value.id }
  refuse(vm.failure.code === 'NOT_FOUND' ? { ...vm.failure, what: 'vm or peer' } : vm.failure)
}

/** Builds the history request for the hosts. The step is never finer than the resolution that is stored for that period. */
export function questionOf(
  nowMs: number,
  { hours, stepSeconds, until }: Omit<Params, 'name'>,
  subject: string | undefined,
): Question {
  const endMs = floorTo(until === '' ? nowMs : Math.min(nowMs, Date.parse(until)), TIERS[0].stepMs)
  const spanMs = hours * HOUR_MS
  const usual = STEPS_MS.findLast((step) => spanMs / step >= POINTS_USUAL) ?? TIERS[0].stepMs
  const pointsMax = subject === undefined ? POINTS_OF_ALL_MAX : POINTS_MAX
  const finest = Math.max(finestStepMs(nowMs - endMs + spanMs), spanMs / pointsMax)
  const asked = stepSeconds === 0 ? usual : stepSeconds * 1_000
  const wanted = asked >= finest ? asked : (STEPS_MS.find((step) => step >= finest) ?? finest)
  const stepMs = Math.ceil(wanted / TIERS[0].stepMs) * TIERS[0].stepMs
  return {
    endMs: Math.max(0, endMs),
    stepMs,
    points: Math.max(1, Math.ceil(spanMs / stepMs)),
    measures: subject === undefined ? ['cpu', 'memory'] : [...MEASURES],
    ...(subject !== undefined && { subject }),
  }
}

function* collect(context: Context, question: Question, only: PeerId | undefined): Routine<HistoryView> {
  const { answers, missing } = yield* askPeers(context, 'history.read', question, only)
  const vms: Record<string, SeriesView> = {}
  const hosts: Record<string, SeriesView> = {}
  for (const [peer, answer] of answers) {
    for (const [subject, series] of Object.entries(answer.series)) {
      if (subject === HOST) hosts[peer] = series
      else vms[subject] = joined(vms[subject] ?? {}, series)
    }
  }
  const endsAt = new Date(question.endMs).toISOString()
  return { stepSeconds: question.stepMs / 1_000, endsAt, vms, hosts, missing: [...missing] }
}

/**
 * Merges the series of one VM from two hosts. A VM runs on one host at a time, so both hosts have a value only in the
 * step of a move. The larger value is kept, because it belongs to the longer part of that step.
 */
export function joined(one: SeriesView, other: SeriesView): SeriesView {
  const all = { ...one }
  for (const [measure, values = []] of Object.entries(other) as [Measure, SeriesView[Measure]][]) {
    const known = one[measure] ?? []
    all[measure] = values.map((value, at) => {
      const there = known[at] ?? null
      return value === null || there === null ? (value ?? there) : Math.max(value, there)
    })
  }
  return all
}

const SHARES: ReadonlySet<Measure> = new Set(['cpu', 'memory', 'steal'])

/**
 * Rounds a value for display, and converts shares to percent. Shares are capped at 100, because QEMU's own work can
 * push a guest above that.
 */
const shownValue = (measure: Measure, value: number): number | null => {
  if (Number.isNaN(value)) return null
  return Math.round(SHARES.has(measure) ? 100 * Math.min(1, value) : value)
}

const shown = (points: Points): Record<string, SeriesView> =>
  Object.fromEntries(
    [...points].map(([subject, series]) => [
      subject,
      Object.fromEntries(
        (Object.entries(series) as [Measure, Float64Array][]).map(([measure, values]) => [
          measure,
          Array.from(values, (value) => shownValue(measure, value)),
        ]),
      ),
    ]),
  )
