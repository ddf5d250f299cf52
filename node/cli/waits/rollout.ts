/** Waits until a fleet's revision is stable, and every site that is able to apply it has done so. */
import { RULES } from '../../../protocols/error-rules.ts'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { listed } from '../../base/text.ts'
import type { FleetSiteView } from '../../rpc/operations/rollouts.ts'
import { isPeerAway } from './job-poller.ts'
import type { Session } from '../session.ts'
import { hasOutsider } from '../../state/fleets/fleet-troubles.ts'
import { ANSWER_MS, Wait } from './wait.ts'
import { many } from '../../base/phrases.ts'

/** The default timeout of a rollout. Each wave of sites may have to wait for a night. */
const ROLLOUT_MS = 7 * 24 * 3_600_000
const LOOK_MS = 1_000
/** How long an unresponsive peer is tolerated, which is longer than a reboot of its host. */
const PEER_AWAY_MS = 600_000

const BUSY: ReadonlySet<string> = new Set(['pending', 'fetching', 'waiting', 'updating', 'baking'])
const DONE: ReadonlySet<string> = new Set(['current', 'pruned', 'removed'])
const FAILED: ReadonlySet<string> = new Set(['failed', 'stuck', 'blocked'])

/**
 * Follows the rollout of revision `number`.
 * @returns The exit status: 7 if a site has failed or is blocked. Unreachable and held sites only get a warning.
 * @throws GodwitError ROLLOUT_ENDED if the revision was withdrawn or superseded; TIMEOUT
 */
export async function awaitRollout(session: Session, name: string, number: number): Promise<number> {
  const wait = new Wait(session, session.timeoutOr(ROLLOUT_MS))
  let answeredMs = 0
  do {
    let now = 'this peer does not answer'
    try {
      const seen = await look(session, name, number)
      if (typeof seen === 'number') return seen
      now = seen
      answeredMs = wait.elapsedMs
    } catch (error) {
      const failure = failureOf(error)
      if (!(isPeerAway(failure) || RULES[failure.code].retry) || wait.elapsedMs - answeredMs > PEER_AWAY_MS)
        throw error
      session.close()
    }
    wait.report(`${name}, revision ${number}: ${now}`)
  } while (await wait.again(LOOK_MS))
  throw wait.timeout(`the rollout of ${name}`, `it goes on: godwit fleet status ${name} --wait`)
}

/** Polls the rollout once. Returns the exit status if it is over, or else a text about its progress. */
async function look(session: Session, name: string, number: number): Promise<number | string> {
  const fleet = await session.get('fleet.status', { name }, ANSWER_MS)
  if (fleet.stale) return "this peer has no contact with the mesh's leader"
  if (fleet.candidate === number && fleet.awaitsPromotion) {
    const next = `godwit fleet promote ${name}, once you have seen that they work; or godwit fleet rollback ${name}`
    throw new GodwitError({ code: 'ROLLOUT_ENDED', fleet: name, why: fleet.why, next })
  }
  if (fleet.candidate === number)
    return `wave ${fleet.wave} of ${fleet.waves}, ${fleet.updated} of ${many(fleet.total, 'site')}${fleet.why && `; ${fleet.why}`}`
  if (fleet.stable !== number || fleet.candidate !== null) {
    const own = (await session.get('fleet.history', { name }, ANSWER_MS)).find(
      ({ revision }) => revision === number,
    )
    throw new GodwitError({
      code: 'ROLLOUT_ENDED',
      fleet: name,
      why: own?.why || `another revision has replaced revision ${number}`,
    })
  }
  if (fleet.state === 'stable' && fleet.why !== '') return fleet.why
  const behind = fleet.sites.filter(({ state }) => !DONE.has(state))
  const busy = behind.filter(({ contact, state }) => contact === 'reachable' && BUSY.has(state))
  if (busy.length > 0) return `stable; waits for ${namesOf(busy)}`
  for (const [why, sites] of Map.groupBy(behind, ({ contact, state, why }) =>
    contact === 'reachable' ? `${state}${why && `: ${why}`}` : contact,
  ))
    session.warn([`revision ${number} of ${name} is not confirmed at ${namesOf(sites)}: ${why}`])
  session.warn(
    fleet.sites
      .filter((each) => each.state === 'pruned' || (each.state === 'current' && hasOutsider(each)))
      .flatMap(({ site, why }) => (why ? `${site}: ${why}` : [])),
  )
  session.note(`${name}, revision ${number}: stable, at ${fleet.updated} of ${many(fleet.total, 'site')}`)
  return behind.some(({ contact, state }) => contact === 'reachable' && FAILED.has(state)) ? 7 : 0
}

const namesOf = (sites: readonly FleetSiteView[]): string => listed(sites.map(({ site }) => site))
