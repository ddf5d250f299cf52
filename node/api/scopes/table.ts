/**
 * The table of permissions for requests. Each operation, and each question that other sites can send, is in exactly one
 * rule (test/node/api/scopes.test.ts):
 *
 *   checks, shows   for an operator whose role holds only in a project or at a site, and for a limited site (gate.ts)
 *   free            a relation by which another site needs neither a role nor a signature (relations.ts)
 *   signed          what a signature must cover at a site that names signers. Without it: nothing for what viewers may ask, the same
 *                   request for any other operation, and a question is refused
 *
 * The tables of docs/reference/permissions.md are printed from this table.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Routine } from '../../base/routine.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import type { Answer, Params, RequestName } from '../../rpc/operations.ts'
import type { DeletedKind } from '../../rpc/operations/deletions.ts'
import { IMAGE_ID, VM_ID } from '../../rpc/operations/row.ts'
import { fleetNamed } from '../../state/fleets/mesh-fleets.ts'
import { covers } from '../../state/access/rights.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { homeNameOf } from '../../toolkit/lookup.ts'
import { askSite, findSite } from '../../toolkit/ask-site.ts'
import { askHere } from '../../toolkit/ask.ts'
import { siteRule as ruleOfSite } from '../../vm/protection/site-rule.ts'
import { ownQueue, queued } from './queue-checks.ts'
import {
  type Check,
  demand,
  demandSite,
  deny,
  hasProject,
  hasSite,
  hasVm,
  ownerOf,
  type Request,
  without,
} from './request.ts'
import { type Demand, SIGNED } from '../signers/requests.ts'
import { mayReadVm } from '../../toolkit/relations.ts'
import type { Context } from '../../features/context.ts'
import * as relation from './relations.ts'
import * as image from './image-checks.ts'
import * as cut from './answers.ts'
import * as mesh from './mesh-checks.ts'
import * as vm from './vm-checks.ts'

type OfPeers<P> = {
  readonly free?: relation.Relation<P>
  readonly signed?: (context: Context, params: P, from: PeerId) => Demand
}

type Rule = OfPeers<never> & {
  /** The scope that the rule requires, as the reference manual prints it. */
  readonly about: string
  readonly methods: readonly RequestName[]
  readonly isForAdmins?: true
  readonly checks: readonly Check<never>[]
  readonly shows?: (request: Request, answer: never) => unknown
}

const rules =
  (about: string, common: Pick<Rule, 'free' | 'isForAdmins' | 'signed'> = {}) =>
  <M extends RequestName>(
    methods: readonly M[],
    checks: readonly Check<Params<NoInfer<M>>>[],
    more?: ((request: Request, answer: Answer<NoInfer<M>>) => unknown) | OfPeers<Params<NoInfer<M>>>,
  ): Rule => ({ about, ...common, methods, checks, ...(typeof more === 'function' ? { shows: more } : more) })

const UNSIGNED = { signed: () => undefined }

const anyone = rules('anything; a list shows only what is in it')
const ofVm = rules("the VM's project and site")
const ofVolume = rules("the volume's project and site")
const ofProject = rules('the project of the network or fleet')
const ofSiteFleet = rules("the fleet's project, and the site")
const atAllSites = rules('the project of the network or fleet, at all sites')
const atSite = rules('the site, in any project')
const wholeSite = rules('the site, with all its projects')
const wholeMesh = rules('the whole mesh')
const admins = rules('that of the other operator; for admins', { isForAdmins: true })
const meshAdmins = rules('the whole mesh; for admins', { isForAdmins: true })

const everyPeer = rules('nothing: every peer needs it, or the gossip has it', { free: relation.always })
const trying = rules('nothing: it tells whether something could be done', { free: relation.always })
const toSpare = rules('nothing: only a new host of their site can open the answer', { free: relation.always })
const reading = rules('the site that is asked, which needs no signature for it', UNSIGNED)
const ofData = rules("the VM's site, or a relation to the VM")
const storing = rules("the VM's site, at a trusted one; else the site that is asked")
const trusted = rules('the whole mesh')

/**
 * Refuses an image that is given by id. The disks of VMs are images too, with ids and no names, so an id could reach
 * any VM's disk.
 */
const namedImage: Check<{ name: string }> = (request) => {
  if (IMAGE_ID.test(request.params.name.split('/').at(-1) ?? ''))
    deny(request, 'an id may be a disk of any VM', 'give the name of the image')
}

/** Narrows a request to the operator's project and site, and refuses any other. */
const ownScope: Check<Params<'status'>> = (request) => {
  const { params, rights } = request
  params.project ??= rights.project
  params.site ??= rights.site
  demand(request, params)
}

/** Checks `site.protect`. Any project may read the site's protection rule, because `vm create --replica` does so. */
const siteRule: Check<Params<'site.protect'>> = (request) => {
  const { context, params } = request
  const { addBackup, changes, removeBackup, site } = params
  const isHere = findSite(context, site).id === context.config.identity.site
  const mayHaveBackups = !isHere || ruleOfSite(context.agreement.site.state.protect).backups !== undefined
  const touchesBackups = changes === null ? mayHaveBackups : Object.hasOwn(changes, 'backups')
  if (touchesBackups || (addBackup ?? removeBackup) !== undefined) mesh.wholeMesh(request)
  else if (!isDeepStrictEqual(changes, {})) mesh.allProjects(request)
}

/** Requires a role in all projects for the order `adopt`, because it takes over VMs by name, whatever their project. */
const adoption: Check<Params<'fleet.order'>> = (request) => {
  if (['adopt', 'take-back'].includes(request.params.order)) mesh.allProjects(request)
}

const newVolume: Check<Params<'volume.create'>> = (request) => {
  const { context, params } = request
  demand(request, { project: ownerOf(params), site: findSite(context, params.site).name })
}

function* volume(request: Request<Params<'volume.show'>>): Routine {
  const { name, site } = request.params
  const shown = yield* askHere(request.context, 'volume.show', { name, site })
  demand(request, { project: shown.project, site: shown.site })
}

/** Checks all deleted VMs or volumes that a name may mean. If the operator may reach only one, the request gets its id. */
const deleted = (kind: DeletedKind): Check<Params<'vm.undelete'>> =>
  function* (request) {
    const { context, params } = request
    const site = findSite(
      context,
      params.site ?? (VM_ID.test(params.name) ? homeNameOf(context, params.name) : undefined),
    )
    demandSite(request, site.name)
    const all = yield* askSite(context, site, 'deleted.here', { kind })
    const named = all.filter(({ id, name }) => [id, name].includes(params.name))
    const own = named.filter(({ project }) => hasVm(request, { project, site: site.name }))
    const meant =
      own.at(-1) ?? named.at(-1) ?? refuse({ code: 'NOT_FOUND', what: `deleted ${kind}`, name: params.name })
    demand(request, { project: meant.project, site: site.name })
    if (own.length === 1) params.name = meant.id
    else for (const { project } of named) demand(request, { project, site: site.name })
  }

export const RULES: readonly Rule[] = [
  // `guest.connect` needs no check of its own, because it requires a ticket, and the request for the ticket is checked.
  anyone(['operator.places', 'host.abilities', 'guest.connect'], []),
  // Presenting a signature needs no check, because the signed request follows and is checked itself.
  anyone(['signature.present'], [], UNSIGNED),
  anyone(['signer.list'], [], cut.those(hasSite)),
  anyone(['status'], [ownScope], cut.status),
  anyone(['site.list'], [], (request, all) => all.filter(({ name }) => hasSite(request, { site: name }))),
  anyone(['peer.list'], [], cut.those(hasSite)),
  anyone(['vm.list'], [], cut.those(hasVm)),
  anyone(['volume.list'], [], (request, all) => ({
    volumes: all.volumes.filter((each) => hasVm(request, each)),
    silent: all.silent.filter((site) => hasSite(request, { site })),
  })),
  anyone(['deleted.list'], [], (request, all) => ({
    deleted: all.deleted.filter((each) => hasVm(request, each)),
    silent: all.silent.filter((site) => hasSite(request, { site })),
  })),
  anyone(['network.list'], [], cut.those(hasProject)),
  anyone(['fleet.list'], [], cut.those(hasProject)),
  anyone(['fleet.sites'], [], ({ context, rights }, all) =>
    all.filter(({ fleet, site }) =>
      covers(rights, { project: fleetNamed(context.agreement.mesh.state, fleet)?.project, site }),
    ),
  ),
  anyone(['project.list'], [], (request, all) =>
    all.filter(({ name }) => hasProject(request, { project: name })),
  ),
  anyone(
    ['project.show'],
    [(request) => mesh.demandProject(request, { project: request.params.name })],
    cut.ownSites,
  ),
  anyone(['operator.list'], [], ({ rights }, all) => all.filter((each) => covers(rights, each))),
  anyone(['token.list'], [], cut.those(mesh.hasToken)),
  anyone(['image.list'], [], cut.images),
  anyone(['image.show'], [image.named], (request, shown) => cut.images(request, [shown])[0]),
  anyone(['image.health'], [image.named]),
  anyone(['host.offers'], [mesh.thisSite], (request, hosts) =>
    hosts.map(({ host, offers }) => ({
      host,
      offers: offers.filter(({ projects }) =>
        projects.some((project) => project === '*' || hasProject(request, { project })),
      ),
    })),
  ),
  anyone(['image.plan', 'image.search', 'image.locations'], [namedImage, image.named]),
  anyone(['changes.wait'], [without('peer')]),
  anyone(['job.list'], [], vm.jobsIn),
  anyone(['job.list-all'], [], (request, all) => ({ ...all, jobs: vm.jobsIn(request, all.jobs) })),
  anyone(['events'], [], cut.events),
  anyone(['events.news'], [], (request, all) => ({ ...all, events: cut.events(request, all.events) })),
  anyone(['top'], [], cut.loads),
  anyone(['history'], [], cut.history),
  anyone(['usage'], [ownScope]),

  ofVm(['vm.create', 'vm.import', 'spec.explain'], [vm.newVm, image.ofSpec]),
  ofVm(['vm.create-here'], [mesh.thisSite, vm.newHere], { signed: SIGNED['vm.create-here'] }),
  ofVm(['vm.show', 'vm.explain', 'vm.delete.plan', 'vm.addresses', 'vm.life', 'vm.logs', 'vm.runs'], [vm.vm]),
  ofVm(['vm.user-data', 'vm.variables'], [vm.vm], { free: relation.destination }),
  ofVm(['vm.start', 'vm.stop', 'vm.restart', 'vm.reset', 'vm.pause', 'vm.resume'], [vm.vm]),
  ofVm(['vm.console', 'vm.screen', 'vm.exec', 'vm.cp', 'vm.forward'], [vm.vm]),
  ofVm(['vm.plug', 'vm.seal', 'vm.delete', 'vm.export'], [vm.vm]),
  ofVm(['vm.set-user-data', 'vm.compare-variables'], [vm.vm]),
  ofVm(['vm.snapshot'], [vm.vm], { signed: SIGNED['vm.snapshot'] }),
  ofVm(['vm.set'], [vm.changedVm], { signed: SIGNED['vm.set'] }),
  ofVm(['vm.protect'], [vm.changedRule]),
  ofVm(['vm.move'], [vm.unassigned, vm.vm, vm.target], { free: relation.wayBack }),
  ofVm(['vm.forecast'], [vm.vm, vm.target], { signed: SIGNED['vm.forecast'] }),
  ofVm(['vm.rehearse'], [vm.vm, vm.target]),
  ofVm(['vm.move-batch'], [vm.vms, vm.target]),
  ofVm(['vm.snapshot.group'], [vm.vms]),
  ofVm(['point.list', 'point.show'], [vm.points]),
  ofVm(['point.contents', 'point.export', 'vm.snapshot.delete'], [vm.point]),
  ofVm(['vm.files'], [vm.point], { signed: SIGNED['vm.files'] }),
  ofVm(['vm.restore'], [vm.restored]),
  ofVm(['vm.undelete', 'vm.purge'], [deleted('vm')]),
  ofVm(['vm.copy'], [vm.copied]),
  ofVm(['queue.look'], [], ownQueue),
  ofVm(['queue.add'], [queued]),
  ofVm(['job.show'], [], vm.ownJob),
  ofVm(['job.cancel'], [without('force'), vm.job], { signed: SIGNED['job.cancel'] }),

  ofVolume(['volume.create'], [newVolume, image.ofVolume]),
  ofVolume(['volume.show', 'volume.delete'], [volume]),
  ofVolume(['volume.undelete', 'volume.purge'], [deleted('volume')]),

  ofProject(['network.rule.list'], [mesh.network]),
  ofSiteFleet(['fleet.site'], [mesh.fleet, mesh.site]),
  ofSiteFleet(['fleet.order'], [mesh.fleet, mesh.site, adoption]),
  ofProject(['fleet.history'], [mesh.fleet]),
  ofProject(['fleet.status'], [mesh.fleet], cut.ownSites),

  atAllSites(['network.create'], [mesh.allSites, mesh.project]),
  atAllSites(
    ['network.show', 'network.delete', 'network.join', 'network.leave'],
    [mesh.allSites, mesh.network],
  ),
  atAllSites(['network.publish', 'network.unpublish'], [mesh.allSites, mesh.network]),
  atAllSites(
    ['network.rule.add', 'network.rule.remove', 'network.rule.default'],
    [mesh.allSites, mesh.network],
  ),
  atAllSites(['network.check'], [mesh.allSites, mesh.checkedNetwork]),
  atAllSites(['fleet.base'], [mesh.allSites, mesh.fleetIfAny]),
  atAllSites(['fleet.upload'], [mesh.allSites, mesh.project, mesh.fleetIfAny]),
  atAllSites(['fleet.publish'], [mesh.allSites, mesh.project, mesh.fleetIfAny, mesh.revision]),
  atAllSites(['fleet.rollback'], [mesh.allSites, mesh.fleet, mesh.rollback]),
  atAllSites(['fleet.revision', 'fleet.steer', 'fleet.delete'], [mesh.allSites, mesh.fleet]),

  atSite(['peer.show'], [mesh.peer]),
  // An operator of any project may wake a host, because a new VM may need a host that is asleep.
  atSite(['peer.wake'], [without('step'), mesh.peer]),
  atSite(['image.import'], [mesh.thisSite, image.imported]),
  atSite(['image.pull'], [namedImage, mesh.thisSite, image.named]),
  atSite(['image.remove'], [mesh.thisSite, image.removed]),

  wholeSite(['site.protect'], [mesh.site, siteRule]),
  wholeSite(['backup.coverage', 'escrow.show'], [mesh.allProjects, mesh.site]),
  wholeSite(['peer.label', 'peer.drained'], [mesh.allProjects, mesh.peer]),
  wholeSite(['peer.sleep'], [without('step'), mesh.allProjects, mesh.peer]),
  wholeSite(
    ['peer.drain'],
    [mesh.allProjects, mesh.peer, (request) => vm.checkTarget(request, request.params.moveTo)],
  ),
  wholeSite(['policy.show', 'policy.apply', 'policy.rollback', 'policy.test'], [mesh.allProjects, mesh.site]),
  wholeSite(['balance.plan', 'balance.start', 'site.prices'], [mesh.allProjects, mesh.site]),
  wholeSite(['device.list'], [mesh.allProjects], (request, { devices, silent }) => ({
    devices: devices.filter((each) => hasSite(request, each)),
    silent: silent.filter((site) => hasSite(request, { site })),
  })),
  wholeSite(['capacity'], [mesh.allProjects], cut.those(hasSite)),
  wholeSite(['vm.plan', 'tunnel.list', 'peer.dial-backs', 'alert.test'], [mesh.allProjects, mesh.thisSite]),
  wholeSite(['image.verify', 'image.rename'], [mesh.allProjects, mesh.thisSite]),

  wholeMesh(['problems', 'links', 'round-trips', 'audit.list', 'audit.verify'], [mesh.wholeMesh]),
  wholeMesh(['peer.bundle'], [mesh.wholeMesh]),
  wholeMesh(['raft.list', 'raft.health', 'raft.cuts', 'raft.transfer', 'site.witnesses'], [mesh.wholeMesh]),
  // Failovers and recoveries need a role in the whole mesh, because quotas do not restrict them.
  wholeMesh(['vm.failover.plan', 'vm.failover', 'site.recover.plan'], [mesh.wholeMesh]),
  wholeMesh(['site.recover'], [mesh.wholeMesh], { signed: SIGNED['site.recover'] }),
  wholeMesh(['site.evacuate', 'site.return'], [mesh.wholeMesh]),
  // These requests need a role in the whole mesh, because a host stores data of VMs of any site and project.
  wholeMesh(['replica.list', 'replica.delete', 'image.kept', 'image.kept.delete', 'df'], [mesh.wholeMesh]),
  wholeMesh(['image.export', 'image.publish', 'image.unpublish', 'image.prune'], [mesh.wholeMesh]),
  wholeMesh(['image.copies.set', 'image.copies'], [mesh.wholeMesh]),
  wholeMesh(['image.pin'], [mesh.wholeMesh], { signed: SIGNED['image.pin'] }),
  wholeMesh(
    ['backup.open', 'backup.list', 'backup.create', 'backup.restore', 'backup.recover'],
    [mesh.wholeMesh],
  ),
  wholeMesh(
    ['backup.places', 'backup.disconnect', 'backup.ping', 'backup.load', 'backup.files'],
    [mesh.wholeMesh],
  ),
  wholeMesh(['backup.verify', 'backup.prune', 'backup.drill', 'backup.restore-volume'], [mesh.wholeMesh]),
  wholeMesh(['backup.sealed-key', 'setup.plan', 'setup.sealed', 'owner-key.show'], [mesh.wholeMesh]),
  wholeMesh(['network.route', 'site.overdraw', 'recovery-key.show'], [mesh.wholeMesh]),

  admins(['token.create-operator'], [mesh.newOperator]),
  admins(['operator.set', 'operator.remove'], [mesh.operator]),
  admins(['token.revoke'], [mesh.token]),

  // These tokens are for admins of the mesh, because a joined peer has all rights, and a viewer's token reads all
  // sites.
  meshAdmins(['token.create', 'token.create-spare', 'token.create-viewer'], [mesh.wholeMesh]),
  meshAdmins(['project.create', 'project.set', 'project.delete'], [mesh.wholeMesh]),
  meshAdmins(['peer.remove', 'site.remove', 'site.limit', 'site.grant'], [mesh.wholeMesh]),
  meshAdmins(['raft.snapshot.save', 'raft.confirm'], [mesh.wholeMesh]),
  meshAdmins(['recovery-key.set', 'recovery-key.revoke', 'peer.address'], [mesh.wholeMesh]),
  // Whoever names an owner's key can read the site's secrets, and a set-up brings projects back.
  meshAdmins(
    ['owner-key.set', 'setup.restore', 'setup.restore-vm', 'site.confirm', 'site.release'],
    [mesh.wholeMesh],
  ),
  meshAdmins(['escrow.set'], [mesh.wholeMesh]),
  meshAdmins(['site.recover.mesh'], [mesh.wholeMesh], { signed: SIGNED['site.recover.mesh'] }),
  meshAdmins(['site.witness'], [mesh.wholeMesh], { signed: SIGNED['site.witness'] }),

  // The remaining rules are for requests that peers send to each other.
  everyPeer(['raft.read', 'raft.electable', 'raft.kept', 'digests.read', 'digests.fresh'], []),
  everyPeer(['vm.find', 'vm.claimed', 'vm.page', 'early.awaited'], []),
  trying(
    ['move.check', 'move.check-host', 'move.cost', 'secrets.check', 'image.vouch', 'failover.check'],
    [],
  ),
  trying(['backup.stands-in'], []),
  toSpare(['secrets.hand-over'], []),
  reading(['job.page', 'job.recorded', 'history.read', 'load.read', 'round-trips.read'], [mesh.thisSite]),
  reading(['capacity.read', 'device.here', 'project.here', 'volume.page', 'usage.read'], [mesh.thisSite]),
  reading(['peer.votes', 'peer.lives', 'site.offer', 'failover.place', 'point.meet'], [mesh.thisSite]),
  reading(['network.overlaps', 'network.users', 'network.applied', 'network.entrance'], [mesh.thisSite]),
  reading(['deleted.here'], [mesh.thisSite]),
  reading(['queue.seen'], [mesh.site]),
  reading(['recovery.place'], [mesh.wholeMesh]),
  reading(['recovery.remains'], [mesh.wholeMesh], { free: relation.givenUp }),
  reading(['image.find'], [image.catalog], (_, found) =>
    found.filter(({ project }) => project === undefined),
  ),
  reading(['point.page'], [], ({ context, from = '' }, { hasMore, points }) => ({
    points: points.filter((each) => mayReadVm(context, from, each.vm)),
    hasMore,
  })),
  reading(['point.frees'], [relation.readVm]),

  ofData(['point.read'], [relation.readVm], { free: relation.reader, signed: SIGNED['point.read'] }),
  ofData(['point.delete'], [relation.readVm], { free: relation.followed, signed: SIGNED['point.delete'] }),
  ofData(['point.prove'], [mesh.thisSite, relation.notViewer], { free: relation.offered, ...UNSIGNED }),
  ofData(['point.follow'], [mesh.thisSite], { free: relation.formerHost }),
  ofData(['early.hold'], [mesh.thisSite, relation.notViewer], { free: relation.fetcher, ...UNSIGNED }),
  ofData(['early.keep-reads'], [relation.readVm], UNSIGNED),
  ofData(['backup.capture'], [relation.readVm], { free: relation.writer }),
  ofData(['backup.findings'], [relation.readVm], { free: relation.writer, ...UNSIGNED }),
  // `kept.delete` is sent only by the VM's home site.
  ofData(['kept.delete'], [], { signed: SIGNED['kept.delete'] }),
  ofData(['move.permit'], [mesh.thisSite], { free: relation.invited, signed: SIGNED['move.permit'] }),
  ofData(['move.reserve'], [mesh.thisSite], { free: relation.expected }),
  ofData(['guest.check'], [mesh.thisSite], { free: relation.invitedCheck }),

  storing(['replica.offer', 'replica.settings', 'backup.exists'], [relation.mayStore], UNSIGNED),
  storing(['backup.tend', 'backup.tend-volume'], [relation.mayStore], { signed: SIGNED['backup.tend'] }),
  storing(['setup.changed'], [relation.mayStoreSetup], { signed: SIGNED['setup.changed'] }),

  trusted(
    [
      'fleet.keep',
      'image.keep',
      'peer.stores',
      'spare.survey',
      'token.listen',
      'network.probe-source',
      'network.probe-target',
    ],
    [mesh.wholeMesh],
    UNSIGNED,
  ),
  // Jobs send these requests and cannot sign, so a site that requires signed commands from other sites refuses them.
  trusted(['plan.store', 'backup.revive', 'backup.revive-volume', 'spare.recover'], [mesh.wholeMesh]),
  trusted(['setup.digests', 'setup.read'], [mesh.wholeMesh], { free: relation.setupWriter }),
  trusted(['lease.open', 'lease.renew', 'lease.waive'], [mesh.wholeMesh]),
  trusted(['failover.recover'], [mesh.wholeMesh], { signed: SIGNED['failover.recover'] }),
  trusted(['recovery.mesh'], [mesh.wholeMesh], { signed: SIGNED['recovery.mesh'] }),
  trusted(['failover.run'], [mesh.wholeMesh], { signed: SIGNED['failover.run'] }),
]

const byName = new Map(RULES.flatMap((rule) => rule.methods.map((method) => [method, rule] as const)))

export const ruleOf = (method: RequestName): Rule | undefined => byName.get(method)

/** Whether only admins may send the request. That includes every request without a rule. */
export function needsAdmin(method: RequestName): boolean {
  const rule = ruleOf(method)
  return rule === undefined || rule.isForAdmins === true
}
