/**
 * Names the right command when `vm delete`, `vm restore`, `vm failover` or `site recover` is refused because another of them fits.
 *
 *   vm delete      --purge finds the VM deleted already                    vm purge
 *   vm restore     the VM's host does not answer                           vm failover
 *                  the VM can be undeleted                                 vm undelete
 *                  only a backup has what was asked for                    vm restore --from
 *   ... --from     the VM's site is silent, and other hosts have points    vm failover
 *   vm failover    the VM's host answers                                   vm restore
 *                  only a backup has what was asked for                    vm restore --from
 *                  the name is that of a site or a host                    site recover, vm failover --host
 *   site recover   the site answers, but a host with VMs does not          vm failover --host
 *                  the name is that of a VM or a host                      vm failover, vm failover --host
 *
 * Invariant: only the next step of a refusal changes. An advised command that would take a VM from its host is a dry run.
 */
import { type Failure, failureOf } from '../../protocols/errors.ts'
import { shellLine } from '../../protocols/wording/shell-quoting.ts'
import { ownSite } from './exact-names.ts'
import { envelopeOf, Refused } from './failures.ts'
import { momentOf } from './input/times.ts'
import type { Session } from './session.ts'

/** Returns a better next step for a failure, if there is one. `name` is what the operator has typed. */
type Adviser = (session: Session, failure: Failure, name: string) => Promise<string | undefined>

/** The timeout of each lookup for the advice. A repository that does not answer must not hold up the refusal. */
const LOOKUP_MS = 3_000

/** Waits for a step of a command. If the step is refused, the adviser may replace the refusal's next step. */
export async function withAdvice<T>(
  session: Session,
  step: Promise<T>,
  adviser: Adviser,
  name: string,
): Promise<T> {
  try {
    return await step
  } catch (error) {
    // A failed lookup, for example one that the operator's role does not allow, leaves the refusal as it is.
    const next = await adviser(session, failureOf(error), name).catch(() => undefined)
    throw next === undefined ? error : new Refused({ ...envelopeOf(error, session.peer), next })
  }
}

export const afterRestore: Adviser = async (session, failure, name) => {
  const failover = (): string => line('vm', 'failover', name, ...typed(session, 'at', 'point'), '--dry-run')
  if (failure.code === 'PEER_UNREACHABLE' && failure.effect !== 'unknown') {
    const vm = (await session.get('vm.list', {}, LOOKUP_MS)).find(
      (each) =>
        (each.id === name || isNamed(each, name)) &&
        (each.hostId === failure.peer || isNamed({ name: each.host, site: each.site }, failure.peer)),
    )
    return (
      vm && `the same command when ${vm.host} is back; or, to start the VM on another host: ${failover()}`
    )
  }
  if (failure.code !== 'NO_POINT' && !isUnknown(failure, 'vm')) return undefined
  return (await toUndelete(session, name)) ?? fromBackup(session, name)
}

export const afterDelete: Adviser = async (session, failure, name) =>
  session.has('purge') && isUnknown(failure, 'vm') && (await isUndeletable(session, name))
    ? `${line('vm', 'purge', name)}, because it is deleted already`
    : undefined

/** Advises `vm undelete` if a deleted VM can be undeleted, which loses nothing. */
export const toUndelete = async (session: Session, name: string): Promise<string | undefined> =>
  (await isUndeletable(session, name))
    ? `${line('vm', 'undelete', name)} brings it back as it was when it was deleted`
    : undefined

async function isUndeletable(session: Session, name: string): Promise<boolean> {
  const list = await session.get('deleted.list', { kind: 'vm' }, LOOKUP_MS).catch(() => undefined)
  const named = list?.deleted.filter((vm) => vm.id === name || isNamed(vm, name)) ?? []
  if (named.length === 0 || name.includes('/') || named[0]?.id === name) return named.length > 0
  const own = await ownSite(session)
  return named.some(({ site }) => site === own)
}

/** The original advice leads to --force, which would restore a backup although a replica may be newer. */
export const afterBackupRestore: Adviser = async (session, failure, name) =>
  failure.code === 'VM_UNKNOWN' && (await hasPoints(session, name))
    ? `${line('vm', 'failover', name, '--dry-run')}, because another host has a recovery point that may be newer than the backup; or ${failure.next}`
    : undefined

export const afterFailover: Adviser = async (session, failure, name) => {
  if (failure.code === 'HOST_ALIVE' && typed(session, 'at', 'point').length > 0)
    return `${line('vm', 'restore', name, ...typed(session, 'at', 'point', 'as'))}, to go back in time`
  if (failure.code === 'NO_POINT') return fromBackup(session, name, true)
  if (!isUnknown(failure, 'vm')) return undefined
  const sites = await session.get('site.list', {}, LOOKUP_MS)
  if (sites.some((site) => site.name === name)) {
    const own = await ownSite(session)
    return `${line('site', 'recover', name, '--to', own === name ? 'SITE' : own, '--dry-run')}, because ${name} is a site`
  }
  return (await ofHostNamed(session, name)) ?? (await toUndelete(session, name)) ?? fromBackup(session, name)
}

export const afterSiteRecover: Adviser = async (session, failure, name) => {
  if (failure.code !== 'SITE_ALIVE' && !isUnknown(failure, 'site')) return undefined
  const vms = await session.get('vm.list', {}, LOOKUP_MS)
  if (failure.code === 'SITE_ALIVE') {
    const lost = (await session.get('peer.list', {}, LOOKUP_MS)).find(
      ({ id, site, state }) =>
        site === failure.site && isSilent(state) && vms.some(({ hostId }) => hostId === id),
    )
    return lost && `${ofHost(lost)}, because ${lost.name} does not answer`
  }
  const isVm = vms.some((vm) => isNamed(vm, name))
  return isVm
    ? `${line('vm', 'failover', name, '--dry-run')}, because ${name} is a VM`
    : ofHostNamed(session, name)
}

/**
 * Advises the first known repository that has a backup of the VM from the typed time, or with the typed name.
 * @param isOnLostHost Whether the VM is still recorded on a lost host, where a backup cannot replace it.
 */
async function fromBackup(session: Session, name: string, isOnLostHost = false): Promise<string | undefined> {
  const { places } = await session.get('backup.places', {}, LOOKUP_MS)
  const lists = await Promise.allSettled(
    places.map((path) => session.get('backup.list', { path, name }, LOOKUP_MS)),
  )
  const at = session.text('at')
  const untilMs = at === undefined ? Infinity : momentOf('--at', at, session.io.nowMs())
  const point = session.text('point')
  const place = places.find((_, index) => {
    const list = lists[index]
    const backups = list?.status === 'fulfilled' ? list.value.backups : []
    return backups.some(
      (each) =>
        Date.parse(each.at) <= untilMs && (point === undefined || [each.id, each.snapshot].includes(point)),
    )
  })
  if (place === undefined) return undefined
  const restore = line('vm', 'restore', name, '--from', place, ...typed(session, 'at', 'point', 'as'))
  return isOnLostHost && session.text('as') === undefined
    ? `${restore}, after godwit peer remove for its host, and ${line('vm', 'delete', name, '--force')}`
    : restore
}

async function ofHostNamed(session: Session, name: string): Promise<string | undefined> {
  const host = (await session.get('peer.list', {}, LOOKUP_MS)).find((each) => isNamed(each, name))
  return host && `${ofHost(host)}, because ${name} is a host`
}

/** A point that was made for a backup does not count, because a peer deletes it whenever it needs the room. */
const hasPoints = (session: Session, name: string): Promise<boolean> =>
  session.get('point.list', { name, snapshots: false }, LOOKUP_MS).then(
    ({ points }) => points.some(({ cause }) => cause !== 'backup'),
    () => false,
  )

type Placed = { readonly name: string; readonly site: string }

const ofHost = ({ name, site }: Placed): string =>
  line('vm', 'failover', '--host', `${site}/${name}`, '--dry-run')

const isNamed = ({ name, site }: Placed, word: string): boolean => [name, `${site}/${name}`].includes(word)

const isSilent = (state: string): boolean => ['unreachable', 'lost'].includes(state)

/** A name that another site has is not unknown. Its refusal already gives the full name. */
const isUnknown = (failure: Failure, what: string): boolean =>
  failure.code === 'NOT_FOUND' && failure.what === what && failure.elsewhere === undefined

/** Returns those of these options that the operator has typed, with their values. */
const typed = (session: Session, ...keys: string[]): string[] =>
  keys.flatMap((key) => {
    const value = session.text(key)
    return value === undefined ? [] : [`--${key}`, value]
  })

const line = (...words: string[]): string => shellLine('godwit', ...words)
