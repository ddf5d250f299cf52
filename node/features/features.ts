/**
 * Lists all features. A peer loads a feature at the first request for it, or once the feature's loops may have work
 * (loader.ts).
 */
import { isDeepStrictEqual } from 'node:util'
import type { Module } from '../ports.ts'
import type { JobKind } from '../rpc/job-kinds.ts'
import { unrecordedBars } from '../state/bars.ts'
import { fleetsOf } from '../state/fleets/mesh-fleets.ts'
import { pinsKeptBy, pinsOf } from '../state/mesh-pins.ts'
import { peersOfSite } from '../state/mesh.ts'
import { networksOf } from '../state/networks.ts'
import { projectsOf } from '../state/access/projects.ts'
import { openIn } from '../state/queue.ts'
import { isWitness } from '../state/site.ts'
import { hasTwin, justBooted } from '../toolkit/machine-claims.ts'
import { backupRulesOf, siteRule } from '../vm/protection/site-rule.ts'
import type { Feature } from '../toolkit/feature.ts'
import type { Context } from './context.ts'

export type FeatureRow = {
  readonly load: Module<{ FEATURE: Feature<Context> }>
  /**
   * The requests that the feature handles, as prefixes. `vm` covers `vm.list`, `vm.start` and so on, unless another
   * feature has a longer match.
   */
  readonly answers: readonly string[]
  /**
   * Returns whether the feature's loops may have work. It is called after each change of state, and must not import the
   * feature.
   */
  readonly isUsed?: (context: Context) => boolean
  /** The kinds of jobs that the feature resumes after a restart, which are the keys of its `interruptedJobs`. */
  readonly resumes?: readonly JobKind[]
}

const leads = ({ role }: { readonly role: string }): boolean => role === 'leader'

const hasBarsToRecord = ({ agreement: { mesh, site }, config }: Context): boolean =>
  leads(site) && unrecordedBars(mesh.state, site.state, config.identity.site).length > 0

export const FEATURES = {
  backups: {
    load: () => import('./backups/feature.ts'),
    answers: ['backup'],
    isUsed: ({ agreement: { site }, findings, points, vms }) =>
      findings.vms().length > 0 ||
      siteRule(site.state.protect).backups !== undefined ||
      vms.grants().some((grant) => points.ruleOf(grant).backups?.length),
    resumes: ['backup-restore'],
  },
  balance: {
    load: () => import('./balance/feature.ts'),
    answers: ['balance', 'policy'],
    isUsed: ({ agreement: { site } }) =>
      leads(site) &&
      (site.state.advice !== undefined ||
        Object.values(site.state.hosts).filter((host) => !isWitness(host)).length > 1),
  },
  deletions: {
    load: () => import('./deletions/feature.ts'),
    answers: ['deleted', 'vm.purge', 'vm.undelete', 'volume.purge', 'volume.undelete'],
  },
  'early-starts': {
    load: () => import('./early-starts/feature.ts'),
    answers: ['early'],
    isUsed: ({ retention }) => retention.holds.all().length > 0,
  },
  estates: {
    load: () => import('./estates/feature.ts'),
    answers: ['escrow'],
    isUsed: ({ agreement: { mesh, site }, config: { alerts, identity } }) =>
      (alerts ?? mesh.state.estates ?? site.state.escrow) !== undefined ||
      networksOf(mesh.state).some(({ entries }) => entries?.[identity.peer] !== undefined),
  },
  events: { load: () => import('./monitoring/events/feature.ts'), answers: ['audit', 'events'] },
  failover: {
    load: () => import('./failover/feature.ts'),
    answers: [
      'failover',
      'lease',
      'pair',
      'recovery',
      'site.recover',
      'spare',
      'token.create-spare',
      'vm.failover',
    ],
    isUsed: ({ agreement: { mesh }, config }) =>
      (leads(mesh) && Object.keys(mesh.state.spares ?? {}).length > 0) ||
      Object.values(mesh.state.armings ?? {}).some(({ holder }) => holder === config.identity.peer),
  },
  fleets: {
    load: () => import('./fleets/feature.ts'),
    answers: ['fleet'],
    isUsed: ({ agreement: { mesh, site } }) =>
      [mesh, site].some(leads) && Object.keys({ ...mesh.state.fleets, ...site.state.fleets }).length > 0,
  },
  hosts: {
    load: () => import('./hosts/feature.ts'),
    answers: ['peer.drain', 'peer.lives', 'peer.remove', 'peer.stores', 'peer.votes', 'site.remove'],
  },
  'image-copies': {
    load: () => import('./image-copies/feature.ts'),
    answers: ['image.copies', 'image.keep'],
    isUsed: ({ agreement: { mesh }, config }) =>
      (leads(mesh) && fleetsOf(mesh.state).length + pinsOf(mesh.state).length > 0) ||
      pinsKeptBy(mesh.state, config.identity.peer).length > 0,
  },
  images: {
    load: () => import('./images/feature.ts'),
    answers: ['df', 'image', 'kept'],
    resumes: ['image-pull'],
  },
  jobs: { load: () => import('./jobs/feature.ts'), answers: ['changes', 'job'] },
  mesh: {
    load: () => import('./mesh/feature.ts'),
    answers: [
      'digests',
      'links',
      'move.permit',
      'operator',
      'peer',
      'raft',
      'round-trips',
      'signature',
      'signer',
      'site',
      'token',
      'vm.plan',
    ],
    isUsed: ({ agreement }) => agreement.mesh.generation > 0,
  },
  monitoring: {
    load: () => import('./monitoring/feature.ts'),
    answers: ['alert', 'capacity', 'history', 'load', 'peer.bundle', 'problems', 'status', 'top'],
    isUsed: ({ config }) => config.alerts !== undefined,
  },
  moves: {
    load: () => import('./moves/feature.ts'),
    answers: [
      'balance.costs',
      'guest.check',
      'job.recorded',
      'move',
      'plan',
      'site.evacuate',
      'site.prices',
      'site.return',
      'vm.forecast',
      'vm.move',
      'vm.move-batch',
      'vm.rehearse',
    ],
    isUsed: ({ agreement: { site } }) =>
      leads(site) && Object.values(site.state.plans ?? {}).some(({ endedMs }) => endedMs === undefined),
    resumes: ['move'],
  },
  networks: {
    load: () => import('./networks/feature.ts'),
    answers: ['network', 'tunnel'],
    isUsed: ({ agreement: { mesh, site } }) => leads(site) && mesh.state.networks !== undefined,
  },
  placement: {
    load: () => import('./placement/feature.ts'),
    answers: ['device', 'host', 'image.room', 'peer.drained', 'peer.label', 'site.offer'],
  },
  points: {
    load: () => import('./points/feature.ts'),
    answers: [
      'point',
      'replica',
      'site.protect',
      'vm.copy',
      'vm.export',
      'vm.files',
      'vm.import',
      'vm.restore',
      'vm.snapshot',
    ],
  },
  projects: {
    load: () => import('./projects/feature.ts'),
    answers: ['project', 'usage'],
    isUsed: ({ agreement: { mesh, site } }) =>
      leads(site) && !isDeepStrictEqual(projectsOf(mesh.state), projectsOf(site.state)),
  },
  queue: {
    load: () => import('./queue/feature.ts'),
    answers: ['queue'],
    isUsed: ({ agreement: { mesh, site } }) => [mesh, site].some(leads) && openIn(mesh.state).length > 0,
  },
  'recovery-key': {
    load: () => import('./recovery-key/feature.ts'),
    answers: ['peer.address', 'recovery-key'],
    isUsed: ({ agreement: { mesh } }) => mesh.state.recoveryKey !== undefined,
  },
  setups: {
    load: () => import('./setups/feature.ts'),
    answers: ['owner-key', 'setup', 'site.confirm', 'site.release'],
    isUsed: ({ agreement: { site } }) => backupRulesOf(site.state).length > 0,
  },
  sleep: {
    load: () => import('./sleep/feature.ts'),
    answers: ['peer.sleep', 'peer.wake', 'sleep'],
    isUsed: ({ agreement: { mesh, site }, config }) =>
      Object.values(site.state.sleep ?? {}).some(({ state }) => state !== 'awake') ||
      peersOfSite(mesh.state, config.identity.site).some((peer) => mesh.state.peers[peer]?.sleep),
  },
  vms: {
    load: () => import('./vms/feature.ts'),
    answers: ['guest', 'secrets', 'spec', 'user-data', 'vm'],
    isUsed: (context) => hasBarsToRecord(context) || justBooted(context).some((vm) => hasTwin(context, vm)),
  },
  volumes: { load: () => import('./volumes/feature.ts'), answers: ['volume'] },
} satisfies Record<string, FeatureRow>

const BY_REQUEST = new Map(
  Object.values<FeatureRow>(FEATURES).flatMap((row) => row.answers.map((name) => [name, row])),
)

export function featureFor(method: string): FeatureRow | undefined {
  const dot = method.lastIndexOf('.')
  return BY_REQUEST.get(method) ?? (dot === -1 ? undefined : featureFor(method.slice(0, dot)))
}
