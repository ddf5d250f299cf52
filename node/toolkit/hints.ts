/**
 * Adds site names to the commands that an answer suggests, so that they mean the same on this peer as at the site that
 * wrote them. The operator's peer does this, so it also works for the texts of older peers.
 *
 * Invariant: only advice changes, never text that an operator or a guest has written.
 */
import type { Failure } from '../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import { type SiteOf, withSitesInCommands } from '../base/suggested-commands.ts'
import type { FoundVm } from '../rpc/call.ts'
import { EXACT_VERBS } from '../rpc/exact-names.ts'
import type { JobView } from '../rpc/views.ts'
import type { Context } from './context.ts'
import { findPeer, reportedVms } from './lookup.ts'

/** The site and name of the object that a text is about. The site may not have reported that name yet. */
type Subject = { readonly site: string; readonly name?: string | undefined }
type Fields = Readonly<Record<string, unknown>>

const ADVICE = new Set(['why', 'error', 'next', 'check', 'warning', 'warnings'])
/** The fields that contain advice, and the fields whose nested views may contain advice. */
const VISITED = new Set([
  ...ADVICE,
  'vm',
  'vms',
  'jobs',
  'sites',
  'result',
  'copy',
  'backupFault',
  'deviceFault',
  'unprotected',
])
/** A move that fails with one of these codes has left the VM at its destination. */
const AFTER_TAKE = new Set(['MOVED_NOT_RUNNING', 'MOVED_WITHOUT_MEMORY', 'CHECK_UNFINISHED'])

/**
 * Adds sites to the ambiguous names in the commands that an outcome suggests.
 *
 * @param about The subject of a failure, or of an answer that names no site itself.
 */
export function withHintSites<T>(context: Context, outcome: Outcome<T>, about?: Subject): Outcome<T> {
  const { siteName } = context.config.identity
  let byName: Map<string, FoundVm[]> | undefined
  const sitesFor =
    ({ name: subject, site }: Subject): SiteOf =>
    (kind, name, command) => {
      if (site === siteName || kind === 'peer') return undefined
      if (kind === 'volume') return site
      byName ??= Map.groupBy(reportedVms(context), (vm) => vm.name)
      const namesakes = byName.get(name) ?? []
      const isThere = name === subject || namesakes.some((vm) => vm.site === site)
      const needsSite = EXACT_VERBS.test(command) || namesakes.some((vm) => vm.site !== site)
      return isThere && needsSite ? site : undefined
    }
  const visit = (value: unknown, outer: Subject | undefined, isAdvice: boolean): unknown => {
    if (typeof value === 'string')
      return isAdvice && outer && value.includes('godwit ')
        ? withSitesInCommands(value, sitesFor(outer))
        : value
    if (Array.isArray(value)) return value.map((each) => visit(each, outer, isAdvice))
    if (typeof value !== 'object' || value === null) return value
    let view = value as Fields
    // A failure's own `site` is not taken as the site that its advice is about, because it may be the destination of a
    // move.
    const subject = (outcome.ok ? subjectOf(context, view) : undefined) ?? outer
    for (const key of VISITED) {
      const field = visit(view[key], subject, ADVICE.has(key))
      if (field !== view[key]) view = { ...view, [key]: field }
    }
    return view
  }
  if (outcome.ok) return ok(visit(outcome.value, about, false) as T)
  if (about === undefined) return outcome
  const failure = visit(outcome.failure, about, false) as Failure
  // The suggested commands of errors are built from the field `vm`, so that field gets the site too.
  if (
    'vm' in failure &&
    typeof failure.vm === 'string' &&
    sitesFor(about)('vm', failure.vm, '') !== undefined
  )
    return failed({ ...failure, vm: `${about.site}/${failure.vm}` })
  return failed(failure)
}

function subjectOf(context: Context, view: Fields): Subject | undefined {
  const isJob = 'subject' in view && 'result' in view
  const site = isJob ? siteOfSubject(context, view as JobView) : view['site']
  const name = view[isJob ? 'subject' : 'name']
  if (typeof site !== 'string' || site === '') return undefined
  return { site, name: typeof name === 'string' ? name : undefined }
}

function siteOfSubject(context: Context, job: JobView): string | undefined {
  const { code, error, kind, next, peer, result, site, toSite } = job
  // Any site may work on a VM's backups, so the job's own site need not be the VM's.
  if (kind.startsWith('backup') || kind === 'drill') return result['vmSite']
  const isNotBack = code === 'CHECK_FAILED' && next?.startsWith('godwit vm move ') === true
  if (AFTER_TAKE.has(code) || isNotBack) return toSite
  if (site !== undefined || error === '') return site
  const found = findPeer(context, peer)
  return found.ok ? found.value.site : undefined
}
