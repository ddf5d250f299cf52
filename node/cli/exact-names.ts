/**
 * Applies the rule of node/rpc/exact-names.ts where the peer cannot: when a command looks a name up and then sends an id,
 * and when the peer runs an earlier release. A command also applies it before it asks a question.
 */
import { refuseIf } from '../../protocols/outcome.ts'
import { exactKindOf, type Meant, whyNotExact } from '../rpc/exact-names.ts'
import type { Session } from './session.ts'

/**
 * Refuses a name that has led to `found` only by a guess.
 * @throws GodwitError NOT_FOUND or PARTIAL_ID
 */
export async function checkExact(session: Session, what: string, typed: string, found: Meant): Promise<void> {
  const isBare = !typed.includes('/') && typed !== found.id
  refuseIf(whyNotExact(what, typed, found, isBare ? await ownSite(session) : ''))
}

/** Adds a VM's site to its bare name if that is another site, so that a command which does not guess takes the name. */
export async function exactName(session: Session, name: string, site: string | undefined): Promise<string> {
  return site && !name.includes('/') && site !== (await ownSite(session)) ? `${site}/${name}` : name
}

/** Makes the check that a peer of release 0.3.0 or earlier leaves out. A failed lookup is left to the request itself. */
export async function checkForOlder(session: Session, method: string, params: object): Promise<void> {
  const kind = exactKindOf(method, params)
  if (kind !== 'vm' && kind !== 'peer') return
  const { name } = params as { name: string }
  const shown: Promise<Meant> =
    kind === 'vm' ? session.get('vm.show', { name }).then(({ vm }) => vm) : session.get('peer.show', { name })
  const found = await shown.catch(() => undefined)
  if (found !== undefined) await checkExact(session, kind, name, found)
}

/** Returns the site of the peer. An operator whose role holds at another site sees only that site, which then counts. */
export async function ownSite(session: Session): Promise<string> {
  const sites = await session.get('site.list')
  return (sites.find(({ self }) => self) ?? sites[0])?.name ?? ''
}
