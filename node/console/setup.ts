/**
 * Tells the console's page what it needs besides the state of the mesh: the forms, the catalog, and what the operator may
 * do. The page only hides what would be refused. The peer checks every request itself.
 */
import { failureOf, GodwitError } from '../../protocols/errors.ts'
import { NAME_LENGTH_MAX } from '../../protocols/limits.ts'
import { allProjects, allSites, thisSite, wholeMesh } from '../api/scopes/mesh-checks.ts'
import { needsAdmin, ruleOf } from '../api/scopes/table.ts'
import type { Method } from '../rpc/operations.ts'
import { mayAsk } from '../rpc/roles.ts'
import { ALL_RIGHTS, type Rights } from '../state/access/rights.ts'
import { readCatalog } from '../cli/catalog/catalog.ts'
import { chosenLogin } from '../cli/logins.ts'
import type { Session } from '../cli/session.ts'
import { remoteOf } from '../cli/socket-path.ts'
import { FORMS } from './forms.ts'
import { ACTIONS, READS } from './model/actions.ts'
import type { Setup } from './model/messages.ts'

const VIEWER: Rights = { role: 'viewer' }

export async function readSetup(session: Session, taskIds: readonly number[]): Promise<Setup> {
  const rights = await rightsOf(session)
  const { site: here } = await session.get('status')
  const methods: Method[] = [...READS, ...Object.values(ACTIONS).map(({ needs }) => needs)]
  return {
    forms: FORMS,
    rights,
    allowed: methods.filter((method) => mayRequest(rights, method, here)),
    catalog: [...new Set(readCatalog(session.io).map(({ name }) => name))],
    nameLengthMax: NAME_LENGTH_MAX,
    timeZone: new Intl.DateTimeFormat().resolvedOptions().timeZone,
    taskIds,
  }
}

async function rightsOf(session: Session): Promise<Rights> {
  if ((await remoteOf(session.io)) !== undefined) {
    const { name } = chosenLogin(session.io.env).login
    const own = (await session.get('operator.list')).find((operator) => operator.name === name)
    // A peer from before roles lists none, and gives every operator all rights.
    return own === undefined ? VIEWER : { ...ALL_RIGHTS, ...own }
  }
  // A local socket does not tell its role. Every release refuses this read to a viewer before it looks at the parameters.
  const failure = await session.get('vm.logs').then(() => undefined, failureOf)
  if (failure?.code === 'DAEMON_UNREACHABLE' || failure?.code === 'TIMEOUT') throw new GodwitError(failure)
  return failure?.code === 'ROLE_NEEDED' ? VIEWER : ALL_RIGHTS
}

/**
 * Returns false if the peer would refuse the operation to this operator, whatever the console sends with it.
 * @param here The site of the peer.
 */
export function mayRequest({ project, role, site }: Rights, method: Method, here = site): boolean {
  const { checks = [] } = ruleOf(method) ?? {}
  if (role === 'viewer' && !mayAsk(role, method)) return false
  if (role !== 'admin' && needsAdmin(method)) return false
  if (method === 'site.protect' && (project !== undefined || (site ?? here) !== here)) return false
  if ((site ?? here) !== here && checks.includes(thisSite)) return false
  const failing = [...(project ? [wholeMesh, allProjects] : []), ...(site ? [wholeMesh, allSites] : [])]
  return !failing.some((check) => checks.includes(check))
}
