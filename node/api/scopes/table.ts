/**
 * What each operation concerns, for operators whose role holds only in a project or at a site (gate.ts). Each operation is in exactly one
 * rule, which test/node/api/scopes.test.ts checks. The table of docs/reference/permissions.md is printed from this.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Routine } from '../../base/routine.ts'
import type { Answer, Method, Params } from '../../rpc/operations.ts'
import { IMAGE_ID } from '../../rpc/operations/row.ts'
import { fleetNamed } from '../../state/mesh-fleets.ts'
import { covers } from '../../state/rights.ts'
import { findSite } from '../../toolkit/ask-site.ts'
import { askHere } from '../../toolkit/ask.ts'
import { ownQueue, queued } from './queue-checks.ts'
import {
  type Check,
  demand,
  deny,
  hasProject,
  hasSite,
  hasVm,
  ownerOf,
  type Request,
  without,
} from './request.ts'
import * as cut from './answers.ts'
import * as mesh from './mesh-checks.ts'
import * as vm from './vm-checks.ts'

type Rule = {
  /** For the docs. */
  readonly about: string
  readonly methods: readonly Method[]
  readonly isForAdmins?: true
  readonly checks: readonly Check<never>[]
  readonly shows: ((request: Request, answer: never) => unknown) | undefined
}

const rules =
  (about: string, role: Pick<Rule, 'isForAdmins'> = {}) =>
  <M extends Method>(
    methods: readonly M[],
    checks: readonly Check<Params<NoInfer<M>>>[],
    shows?: (request: Request, answer: Answer<NoInfer<M>>) => unknown,
  ): Rule => ({ about, ...role, methods, checks, shows })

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

/** The disks of VMs are images too, which have ids and no names. */
const namedImage: Check<{ name: string }> = (request) => {
  if (IMAGE_ID.test(request.params.name.split('/').at(-1) ?? ''))
    deny(request, 'an id may be a disk of any VM', 'give the name of the image')
}

const ownUsage: Check<Params<'usage'>> = (request) => {
  const { params, rights } = request
  params.project ??= rights.project
  params.site ??= rights.site
  demand(request, params)
}

/** `vm create --replica` reads the rule. */
const siteRule: Check<Params<'site.protect'>> = (request) => {
  const { changes } = request.params
  if (Object.hasOwn(changes ?? {}, 'backups')) mesh.wholeMesh(request)
  else if (!isDeepStrictEqual(changes, {})) mesh.allProjects(request)
}

/** It takes VMs by their names, of whichever project. */
const adoption: Check<Params<'fleet.order'>> = (request) => {
  if (request.params.order === 'adopt') mesh.allProjects(request)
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

export const RULES: readonly Rule[] = [
  // `guest.connect` needs a ticket, and the request for that is checked.
  anyone(['operator.places', 'host.abilities', 'guest.connect'], []),
  // The signed request follows, and is checked.
  anyone(['signature.present'], []),
  anyone(['signer.list'], [], cut.those(hasSite)),
  anyone(['status'], [], cut.status),
  anyone(['site.list'], [], (request, all) => all.filter(({ name }) => hasSite(request, { site: name }))),
  anyone(['peer.list'], [], cut.those(hasSite)),
  anyone(['vm.list'], [], cut.those(hasVm)),
  anyone(['volume.list'], [], (request, all) => ({
    volumes: all.volumes.filter((each) => hasVm(request, each)),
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
  anyone(['image.show'], [], (request, image) => cut.images(request, [image])[0]),
  anyone(['image.plan', 'image.search', 'image.locations'], [namedImage]),
  anyone(['job.list'], [], vm.jobsIn),
  anyone(['job.list-all'], [], (request, all) => ({ ...all, jobs: vm.jobsIn(request, all.jobs) })),
  anyone(['events'], [], cut.events),
  anyone(['events.news'], [], (request, all) => ({ ...all, events: cut.events(request, all.events) })),
  anyone(['top'], [], cut.loads),
  anyone(['history'], [], cut.history),
  anyone(['usage'], [ownUsage]),

  ofVm(['vm.create', 'vm.import', 'spec.explain'], [vm.newVm]),
  ofVm(['vm.show', 'vm.explain', 'vm.user-data', 'vm.addresses', 'vm.logs'], [vm.vm]),
  ofVm(['vm.start', 'vm.stop', 'vm.restart', 'vm.reset', 'vm.pause', 'vm.resume'], [vm.vm]),
  ofVm(['vm.console', 'vm.screen', 'vm.exec', 'vm.forward'], [vm.vm]),
  ofVm(['vm.plug', 'vm.seal', 'vm.delete', 'vm.snapshot', 'vm.export'], [vm.vm]),
  ofVm(['vm.set'], [vm.changedVm]),
  ofVm(['vm.protect'], [vm.changedRule]),
  ofVm(['vm.move'], [without('assigned'), vm.vm, vm.target]),
  ofVm(['vm.forecast', 'vm.rehearse'], [vm.vm, vm.target]),
  ofVm(['vm.move-batch'], [vm.vms, vm.target]),
  ofVm(['vm.snapshot.group'], [vm.vms]),
  ofVm(['point.list', 'point.show'], [vm.points]),
  ofVm(['point.contents', 'point.export', 'vm.files', 'vm.snapshot.delete'], [vm.point]),
  ofVm(['vm.restore'], [vm.restored]),
  ofVm(['vm.copy'], [vm.copied]),
  ofVm(['queue.look'], [], ownQueue),
  ofVm(['queue.add'], [queued]),
  ofVm(['job.show'], [], vm.ownJob),
  ofVm(['job.cancel'], [without('force'), vm.job]),

  ofVolume(['volume.create'], [newVolume]),
  ofVolume(['volume.show', 'volume.delete'], [volume]),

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
  // A new VM may need a host that is asleep.
  atSite(['peer.wake'], [without('step'), mesh.peer]),
  atSite(['image.import'], [without('replace'), mesh.thisSite]),
  atSite(['image.pull'], [namedImage, mesh.thisSite]),

  wholeSite(['site.protect'], [mesh.thisSite, siteRule]),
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
  wholeSite(['image.verify', 'image.rename', 'image.remove'], [mesh.allProjects, mesh.thisSite]),

  wholeMesh(['problems', 'links', 'round-trips', 'audit.list', 'audit.verify'], [mesh.wholeMesh]),
  wholeMesh(['raft.list', 'raft.health', 'raft.cuts', 'raft.transfer', 'site.witnesses'], [mesh.wholeMesh]),
  // No quota refuses these.
  wholeMesh(['vm.failover.plan', 'vm.failover', 'site.recover.plan', 'site.recover'], [mesh.wholeMesh]),
  // A host keeps data of VMs of any site and project.
  wholeMesh(['replica.list', 'replica.delete', 'image.kept', 'image.kept.delete', 'df'], [mesh.wholeMesh]),
  wholeMesh(
    ['image.export', 'image.publish', 'image.unpublish', 'image.pin', 'image.prune'],
    [mesh.wholeMesh],
  ),
  wholeMesh(
    ['backup.open', 'backup.list', 'backup.create', 'backup.restore', 'backup.recover'],
    [mesh.wholeMesh],
  ),
  wholeMesh(['backup.verify', 'backup.prune', 'backup.drill'], [mesh.wholeMesh]),
  wholeMesh(['network.route', 'site.overdraw'], [mesh.wholeMesh]),

  admins(['token.create-operator'], [mesh.newOperator]),
  admins(['operator.set', 'operator.remove'], [mesh.operator]),
  admins(['token.revoke'], [mesh.token]),

  // A peer has all rights, and a viewer's token reads all sites.
  meshAdmins(['token.create', 'token.create-viewer'], [mesh.wholeMesh]),
  meshAdmins(['project.create', 'project.set', 'project.delete'], [mesh.wholeMesh]),
  meshAdmins(['peer.remove', 'site.remove', 'site.witness', 'raft.snapshot.save'], [mesh.wholeMesh]),
]
