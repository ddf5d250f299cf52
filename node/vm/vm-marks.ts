/**
 * Marks describe unusual conditions of a VM. The VM's host sets them, and samples, digests and views pass them on.
 *
 * A mark has its fields in protocols/telemetry/messages.ts, its released JSON in `vmView` (node/rpc/views.ts), and its
 * row here. The compiler checks that the three agree.
 */
import type { SentMarks } from '../../protocols/telemetry/messages.ts'
import { copyFaultOf, describeCopy } from './protection/copy-advice.ts'
import { describeIncomplete, progressStep } from './incomplete.ts'
import type { Mark, MarkName, VmMarks } from './mark-types.ts'
import { describeSiteFailover } from './protection/site-failover.ts'

export type { ConfirmedCopy, CopyMark, IncompleteMark, SiteFailoverMark, VmMarks } from './mark-types.ts'

/** Why a guest behind NAT can reach its host's loopback: it needs a restart, or its host has no means against that. */
export type LoopbackOpen = 'until-restart' | 'host-lacks'

type MarkedVm = VmMarks & { readonly wanted: string }
type Line = { readonly text: string; readonly isFault: boolean }

/** How a mark is shown and passed on. A display may also work a mark into a text about something else, such as a loss. */
type Row<M> = {
  /**
   * Its column in `vm list` and `vm show`, which appears only if a VM has the mark. Marks with the same `key` share a
   * column. `value` is for CSV, sorting and filters, and is also shown if there is no `text`.
   */
  readonly column?: { readonly key: string; value(mark: M): string; text?(mark: M): string }
  /** Its line below the VM's state on the status page. A fault makes the VM one to look at. */
  line?(mark: M, vm: MarkedVm): Line
  /** Its warning at the top of the VM's page in the console. */
  notice?(mark: M): string
  /** For a mark that changes all the time, returns the part whose changes other sites must learn at once. */
  lasting?(mark: M): unknown
}

const MARKS: { readonly [N in MarkName]-?: Row<Mark<N>> } = {
  cause: {},
  slow: {},
  lacksDisks: {},
  incomplete: {
    notice: (mark) =>
      `It has started early: ${describeIncomplete(mark)}. It has no protection until it is complete.`,
    lasting: progressStep,
  },
  deviceFault: {},
  asRoot: {},
  loopbackOpen: {},
  runsWith: {},
  limits: {},
  outOfMemoryAt: { notice: (at) => `Linux has killed a process of it for lack of memory, at ${at}.` },
  backupFault: {},
  replicaFault: {},
  expendable: {},
  bootUnseen: {},
  takeover: {},
  health: { column: { key: 'health', value: ({ state }) => state } },
  copy: {
    column: { key: 'failover', value: ({ state }) => state, text: describeCopy },
    line: (mark, vm) => ({ text: describeCopy(mark), isFault: copyFaultOf(vm) !== undefined }),
  },
  siteFailover: {
    column: {
      key: 'failover',
      value: ({ state }) => state,
      text: (mark) => `site: ${describeSiteFailover(mark)}`,
    },
    line: (mark) => ({ text: describeSiteFailover(mark), isFault: mark.since !== undefined }),
  },
  // The time changes with each replica, so only its presence counts.
  safeAt: { lasting: () => true },
  copies: {
    lasting: (copies) =>
      copies.map(({ holder, isCurrent, isUnconfirmed }) => [holder, isCurrent, isUnconfirmed]),
  },
  unprotected: {},
}

export const MARK_ROWS: ReadonlyMap<string, Row<unknown>> = new Map(Object.entries(MARKS))
const NAMES = Object.keys(MARKS) as MarkName[]

/** Returns the marks that a VM has, each with its row. An empty list or `false` is no mark. */
export const rowsOf = (vm: VmMarks): { name: MarkName; mark: unknown; row: Row<unknown> }[] =>
  NAMES.filter((name) => (Array.isArray(vm[name]) ? vm[name].length > 0 : Boolean(vm[name]))).map((name) => ({
    name,
    mark: vm[name],
    row: MARKS[name],
  }))

/** Returns the marks that are set, without the other fields of `vm`. */
export const marksOf = (vm: VmMarks = {}): SentMarks =>
  Object.fromEntries(rowsOf(vm).map(({ mark, name }) => [name, withoutUnset(mark)]))

function withoutUnset(mark: unknown): unknown {
  if (Array.isArray(mark)) return mark.map(withoutUnset)
  if (typeof mark !== 'object' || mark === null) return mark
  return Object.fromEntries(Object.entries(mark).filter(([, value]) => value !== undefined))
}

/** Returns the lines of the status page, by the names of their marks. */
export const linesOf = (vm: MarkedVm): Partial<Record<MarkName, Line>> =>
  Object.fromEntries(
    rowsOf(vm).flatMap(({ mark, name, row }) => (row.line ? [[name, row.line(mark, vm)]] : [])),
  )

export const noticesOf = (vm: VmMarks): string[] =>
  rowsOf(vm).flatMap(({ mark, row }) => row.notice?.(mark) ?? [])

/** Returns the CPUs and memory of the running guest, or those of the next start if the VM is off. */
export const sizeOf = (vm: VmMarks & NonNullable<VmMarks['runsWith']>): NonNullable<VmMarks['runsWith']> =>
  vm.runsWith ?? { cpus: vm.cpus, memoryMiB: vm.memoryMiB }

/** Whether the host of a VM does not answer, so that its last report may be outdated. */
export const isHostSilent = (hostState: string): boolean =>
  hostState === 'unreachable' || hostState === 'lost' || hostState === 'removed'

/** Whether a view of a VM rests on a current report of its host, so that it is evidence of the VM's state. */
export const isReportCurrent = (vm: { readonly hostState: string; readonly stale: boolean }): boolean =>
  !vm.stale && !isHostSilent(vm.hostState)
