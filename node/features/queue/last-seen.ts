/**
 * What the mesh last saw of a VM whose site is cut off. That is read from the copies which other sites keep of that site's log: unlike
 * a digest they are on disk, so they outlast restarts, and they have every VM with its spec.
 */
import { newUlid, type PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { hashOf } from '../../../protocols/rendezvous.ts'
import { all } from '../../base/tasks.ts'
import type { Answer, CallOfCb } from '../../rpc/operations.ts'
import { siteGroupOf } from '../../state/genesis.ts'
import { openIn, type Queued, versionOf } from '../../state/queue.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { type FoundImage, searchImageCb } from '../images/search.ts'
import { findVm, splitName } from '../../toolkit/lookup.ts'
import { resolveVm } from '../../toolkit/old/resolver.ts'
import { askSite, findSite, type Site } from '../../toolkit/old/ask-site.ts'
import { showLastSeen } from '../vms/list.ts'
import { diskSizesOf, shownSpec } from '../vms/show.ts'
import { jobOf } from './jobs.ts'

type Copy = Answer<'queue.seen'>
type Target = { readonly site: Site; readonly vm: string }

/** Most of them need a dial first. */
const PEERS_AT_ONCE = 32
/** A dial and a round trip over a slow link. */
const ANSWER_MS = 3_000
/** No further peers are asked after this time: an operator waits. */
const SEARCH_MS = 15_000

export const LAST_SEEN = {
  'queue.look'(context, call) {
    const { name: typed } = call.params
    const { name, site } = splitName(typed)
    if (site !== undefined) {
      const known = findVm(context, typed)
      const vm = known.ok && known.value.id === name ? known.value.name : name
      return look(context, { site: findSite(context, site), vm }, call)
    }
    resolveVm(context, typed, (found) => {
      // Without a VM the command goes on as without --queue, and says why it finds none.
      if (found.kind !== 'found')
        return call.done(found.failure.code === 'NOT_FOUND' ? ok({}) : failed(found.failure))
      const { vm } = found
      look(context, { site: { id: vm.siteId, name: vm.site }, vm: vm.name }, call)
    })
  },

  'queue.seen'(context, { params: { site, vm: typed }, done }) {
    const group = siteGroupOf({ siteName: site })
    const copy = context.copies.get(group) ?? refuse({ code: 'NOT_FOUND', what: 'group', name: group })
    const { appliedIndex: index, generation, state } = copy
    const vm = Object.values(state.vms).find(({ name }) => name === typed)
    if (vm === undefined) return done(ok({ generation, index }))
    const view = showLastSeen(context, site, vm, copy.freshness().ageMs)
    const detail = { vm: view, spec: shownSpec(state.images, vm), diskSizesMiB: diskSizesOf(vm) }
    done(ok({ generation, index, found: { version: versionOf(vm), detail } }))
  },
} satisfies HandlersCb

function look(context: Context, target: Target, call: CallOfCb<'queue.look'>): void {
  const { params, done } = call
  if (target.site.id === context.config.identity.site) return done(ok({}))
  // Also if the site is back: a command must not overtake those that wait.
  if (waitingFor(context, target).length > 0) return describe(context, target, call)
  if (params.ifQueued) return done(ok({}))
  const answered: Done<unknown> = (outcome) =>
    !outcome.ok && outcome.failure.code === 'PEER_UNREACHABLE'
      ? describe(context, target, call)
      : done(ok({}))
  askSite(context, target.site, ['vm.find', { name: target.vm }], answered, { timeoutMs: ANSWER_MS })
}

const waitingFor = ({ agreement }: Context, { site, vm }: Target): Queued[] =>
  openIn(agreement.mesh.state).filter((each) => each.site === site.id && each.vm === vm)

function describe(context: Context, target: Target, { params, done }: CallOfCb<'queue.look'>): void {
  const [{ config, ports }, { site, vm }] = [context, target]
  const earlier = waitingFor(context, target)
  const id = newUlid(ports.clock.wallMs(), ports.dice)
  const known = {
    mesh: config.identity.mesh,
    id,
    site: site.name,
    vm,
    jobs: earlier.map((each) => jobOf(context, each)),
    images: [],
  }
  const names = params.images
  if (names !== undefined) {
    const [last, listed] = [earlier.at(-1), findVm(context, `${site.name}/${vm}`)]
    const isTaken = last === undefined ? listed.ok && listed.value.name === vm : last.method !== 'vm.delete'
    if (isTaken) return done(failed({ code: 'NAME_TAKEN', what: 'vm', name: `${site.name}/${vm}` }))
    const search = (name: string, found: Done<FoundImage>): void => searchImageCb(context, name, found)
    return all(names, search, (found) => {
      const images = found.flatMap((each, at) =>
        each.ok && each.value.site !== '' ? [{ ...each.value, name: names[at] ?? '' }] : [],
      )
      done(ok({ waiting: { ...known, seen: id, images } }))
    })
  }
  const creation = earlier.findLast(({ method }) => method === 'vm.create')
  if (creation !== undefined) return done(ok({ waiting: { ...known, seen: creation.id } }))
  newestCopy(context, target, likelyKeepers(context, site), ports.clock.nowMs() + SEARCH_MS, (copy) => {
    if (copy === undefined) return done(failed({ code: 'NEVER_SEEN', site: site.name }))
    if (copy.found === undefined)
      return done(failed({ code: 'NOT_FOUND', what: 'vm', name: `${site.name}/${vm}` }))
    done(ok({ waiting: { ...known, seen: copy.found.version, detail: copy.found.detail } }))
  })
}

/** In the order in which a site offers its copies (node/cluster/agreement/site-copy-placement.ts). */
function likelyKeepers({ agreement, config, observation }: Context, site: Site): PeerId[] {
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

/** One that is behind does no harm: the site refuses a command for an earlier version. */
function newestCopy(
  context: Context,
  target: Target,
  peers: readonly PeerId[],
  endMs: number,
  done: (copy?: Copy) => void,
): void {
  if (peers.length === 0 || context.ports.clock.nowMs() > endMs) return done()
  const ask = (peer: PeerId, told: Done<Copy>): void =>
    context.rpc.call(peer, 'queue.seen', { site: target.site.name, vm: target.vm }, told, {
      timeoutMs: ANSWER_MS,
    })
  all(peers.slice(0, PEERS_AT_ONCE), ask, (answers) => {
    const [newest] = answers
      .flatMap((each) => (each.ok ? [each.value] : []))
      .sort((a, b) => b.generation - a.generation || b.index - a.index)
    if (newest === undefined) newestCopy(context, target, peers.slice(PEERS_AT_ONCE), endMs, done)
    else done(newest)
  })
}
