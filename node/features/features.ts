/** All features. A peer loads one at the first request that it answers, or once its loops may have work (loader.ts). */
import type { Module } from '../ports.ts'
import type { Feature } from '../toolkit/feature.ts'
import type { Context } from './context.ts'

export type FeatureRow = {
  readonly load: Module<{ FEATURE: Feature<Context> }>
  /** Its requests. `vm` stands for `vm.list`, `vm.start` and so on, unless another feature names one more exactly. */
  readonly answers: readonly string[]
  /** Whether its loops may have work. It is asked after each change, and must not import the feature. */
  readonly isUsed?: (context: Context) => boolean
}

export const FEATURES = {
  backups: { load: () => import('./backups/feature.ts'), answers: ['backup'] },
  balance: { load: () => import('./balance/feature.ts'), answers: ['balance', 'policy'] },
  failover: {
    load: () => import('./failover/feature.ts'),
    answers: ['failover', 'pair', 'recovery', 'site.recover', 'vm.failover'],
  },
  fleets: { load: () => import('./fleets/feature.ts'), answers: ['fleet'] },
  hosts: {
    load: () => import('./hosts/feature.ts'),
    answers: ['peer.drain', 'peer.lives', 'peer.remove', 'peer.stores', 'peer.votes', 'site.remove'],
  },
  images: { load: () => import('./images/feature.ts'), answers: ['image', 'kept'] },
  jobs: { load: () => import('./jobs/feature.ts'), answers: ['job'] },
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
  },
  monitoring: {
    load: () => import('./monitoring/feature.ts'),
    answers: ['alert', 'audit', 'capacity', 'events', 'history', 'load', 'problems', 'status', 'top'],
  },
  moves: {
    load: () => import('./moves/feature.ts'),
    answers: [
      'balance.costs',
      'guest.check',
      'job.recorded',
      'move',
      'plan',
      'site.prices',
      'vm.forecast',
      'vm.move',
      'vm.move-batch',
      'vm.rehearse',
    ],
  },
  networks: { load: () => import('./networks/feature.ts'), answers: ['network', 'tunnel'] },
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
  projects: { load: () => import('./projects/feature.ts'), answers: ['project', 'usage'] },
  queue: { load: () => import('./queue/feature.ts'), answers: ['queue'] },
  sleep: { load: () => import('./sleep/feature.ts'), answers: ['peer.sleep', 'peer.wake', 'sleep'] },
  vms: { load: () => import('./vms/feature.ts'), answers: ['guest', 'secrets', 'spec', 'user-data', 'vm'] },
  volumes: { load: () => import('./volumes/feature.ts'), answers: ['volume'] },
} satisfies Record<string, FeatureRow>

const BY_REQUEST = new Map(
  Object.values<FeatureRow>(FEATURES).flatMap((row) => row.answers.map((name) => [name, row])),
)

export function featureFor(method: string): FeatureRow | undefined {
  const dot = method.lastIndexOf('.')
  return BY_REQUEST.get(method) ?? (dot === -1 ? undefined : featureFor(method.slice(0, dot)))
}
