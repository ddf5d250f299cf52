/**
 * Finds the last known state of a VM whose site is cut off. It reads the copies of that site's log that other sites
 * keep. Unlike a digest, those copies are on disk, so they survive restarts, and they have every VM with its spec.
 */
import { newUlid, type PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { hashOf } from '../../../protocols/rendezvous.ts'
import { newestFirst } from '../../../protocols/raft/newest-log.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import type { Answer } from '../../rpc/operations.ts'
import { siteGroupOf } from '../../state/genesis.ts'
import { openIn, type Queued, versionOf } from '../../state/queue.ts'
import { askSite, findSite, type Site } from '../../toolkit/ask-site.ts'
import { ask } from '../../toolkit/ask.ts'
import { findVm, splitName } from '../../toolkit/lookup.ts'
import { resolveVm } from '../../toolkit/resolver.ts'
import { forCreation, searchImage } from '../images/search.ts'
import { showLastSeen } from '../vms/list.ts'
import { diskSizesOf, shownSpec } from '../vms/show.ts'
import { jobOf } from './jobs.ts'
import type { Context, Handlers } from './context.ts'

type Seen = Answer<'queue.seen'>
type Target = { readonly site: Site; readonly vm: string }

/** The number of peers that are asked for a log copy at once. Most of them must be dialled first. */
const PEERS_AT_ONCE = 32
/** The timeout of a request, which allows for a dial and a round trip over a slow link. */
const ANSWER_MS = 3_000
/** The time after which no further peers are asked, because an operator waits. */
const SEARCH_MS = 15_000

export const LAST_SEEN = {
  *'queue.look'(context, { params }) {
    const target = yield* findTarget(context, params.name)
    // If no VM is found, the command continues as without --queue, and reports the missing VM itself.
    if (target === undefined || target.site.id === context.config.identity.site) return {}
    // A command must not overtake earlier queued commands for the VM, so it is queued too even if the site is back.
    const hasEarlier = queuedFor(context, target).length > 0
    if (!hasEarlier && (params.ifQueued || (yield* isReachable(context, target)))) return {}
    return { waiting: yield* describe(context, target, params.images) }
  },

  'queue.seen'(context, { params: { site, vm: typed } }) {
    const group = siteGroupOf({ siteName: site })
    const copy = context.copies.get(group) ?? refuse({ code: 'NOT_FOUND', what: 'group', name: group })
    const { appliedIndex: index, generation, state } = copy
    const vm = Object.values(state.vms).find(({ name }) => name === typed)
    if (vm === undefined) return { generation, index }
    const view = showLastSeen(context, site, vm, copy.freshness().ageMs)
    const detail = { vm: view, spec: shownSpec(state.images, vm), diskSizesMiB: diskSizesOf(vm) }
    return { generation, index, found: { version: versionOf(vm), detail } }
  },
} satisfies Handlers

function* findTarget(context: Context, typed: string): Routine<Target | undefined> {
  const { name, site } = splitName(typed)
  if (site !== undefined) {
    const known = findVm(context, typed)
    const vm = known.ok && known.value.id === name ? known.value.name : name
    return { site: findSite(context, site), vm }
  }
  const found = yield* resolveVm(context, typed)
  if (found.kind === 'found') return { site: { id: found.vm.siteId, name: found.vm.site }, vm: found.vm.name }
  return found.failure.code === 'NOT_FOUND' ? undefined : refuse(found.failure)
}

function* isReachable(context: Context, { site, vm }: Target): Routine<boolean> {
  const answer = yield* attempt(askSite(context, site, 'vm.find', { name: vm }, { timeoutMs: ANSWER_MS }))
  return answer.ok || answer.failure.code !== 'PEER_UNREACHABLE'
}

const queuedFor = ({ agreement }: Context, { site, vm }: Target): Queued[] =>
  openIn(agreement.mesh.state).filter((each) => each.site === site.id && each.vm === vm)

/** @param imageNames The images of a VM that is to be created, or `undefined` for any other command. */
function* describe(
  context: Context,
  target: Target,
  imageNames: readonly string[] | undefined,
): Routine<Answer<'queue.look'>['waiting']> {
  const { config, ports } = context
  const { site, vm } = target
  const earlier = queuedFor(context, target)
  const id = newUlid(context.observation.time().earliestMs, ports.dice)
  const known = {
    mesh: config.identity.mesh,
    id,
    site: site.name,
    vm,
    jobs: earlier.map((each) => jobOf(context, each)),
    images: [],
  }
  if (imageNames !== undefined) {
    const last = earlier.at(-1)
    const listed = findVm(context, `${site.name}/${vm}`)
    const isTaken = last === undefined ? listed.ok && listed.value.name === vm : last.method !== 'vm.delete'
    if (isTaken) refuse({ code: 'NAME_TAKEN', what: 'vm', name: `${site.name}/${vm}` })
    const images = yield* parallel(imageNames, function* (name) {
      const found = yield* attempt(searchImage(context, name))
      return found.ok && found.value.site !== '' ? [forCreation(found.value, name)] : []
    })
    return { ...known, seen: id, images: images.flat() }
  }
  const creation = earlier.findLast(({ method }) => method === 'vm.create')
  if (creation !== undefined) return { ...known, seen: creation.id }
  const { found } = yield* readNewestLogCopy(context, target)
  if (found === undefined) refuse({ code: 'NOT_FOUND', what: 'vm', name: `${site.name}/${vm}` })
  return { ...known, seen: found.version, detail: found.detail }
}

/**
 * Reads a VM from the newest copy of its site's log that is found. A stale copy does no harm, because the site refuses
 * a command that is based on an earlier version of the VM.
 */
function* readNewestLogCopy(context: Context, { site, vm }: Target): Routine<Seen> {
  const { clock } = context.ports
  const peers = likelyHolders(context, site)
  const endMs = clock.nowMs() + SEARCH_MS
  while (peers.length > 0 && clock.nowMs() <= endMs) {
    const answers = yield* parallel(peers.splice(0, PEERS_AT_ONCE), (peer) =>
      attempt(ask(context, peer, 'queue.seen', { site: site.name, vm }, { timeoutMs: ANSWER_MS })),
    )
    const [newest] = answers.flatMap((each) => (each.ok ? [each.value] : [])).sort(newestFirst)
    if (newest !== undefined) return newest
  }
  refuse({ code: 'NEVER_SEEN', site: site.name })
}

/**
 * Returns the peers to ask: this peer first, then the others in the order in which the site offers them its log copies
 * (node/cluster/agreement/site-copy-placement.ts).
 */
function likelyHolders({ agreement, config, observation }: Context, site: Site): PeerId[] {
  const group = siteGroupOf({ siteName: site.name })
  const others = Object.values(agreement.mesh.state.peers)
    .filter((peer) => peer.site !== site.id && observation.liveness.reaches(peer.id))
    .map((peer) => ({
      id: peer.id,
      metered: Number(peer.metered === true),
      rank: hashOf(`${group} ${peer.site}`),
    }))
    .sort((a, b) => a.metered - b.metered || a.rank - b.rank)
  return [config.identity.peer, ...others.map(({ id }) => id)]
}
