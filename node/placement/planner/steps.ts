/**
 * The types of the planner's results. Reasons are codes with names and numbers; `reasonText` makes the sentence where
 * it is shown.
 */
import type { Words } from '../../../protocols/wording/phrases.ts'
import type { Goal } from './policy.ts'
import type { Load, Size } from './snapshot.ts'

export type Reason =
  | { readonly code: 'new' }
  | {
      readonly code: 'draining' | 'lost' | 'spare' | 'no-spare' | 'sleep' | 'preferred'
      readonly host: string
    }
  | { readonly code: 'room-for' | 'no-host'; readonly vm: string }
  | { readonly code: 'rule'; readonly vm: string; readonly host: string; readonly why: string }
  | { readonly code: 'stays'; readonly vm: string; readonly why: string }
  | {
      readonly code: 'load'
      readonly host: string
      readonly resource: keyof Load
      readonly percent: number
      readonly isNow: boolean
    }
  | { readonly code: 'uneven'; readonly before: number; readonly after: number }
  | { readonly code: 'still-uneven'; readonly imbalance: number; readonly tolerance: number }

export type Step = {
  readonly goal: Goal
  readonly reason: Reason
  /** The step's benefit, in the unit of its goal (`GAIN_UNITS`). Steps that only work together share their gain equally. */
  readonly gain: number
  readonly costBytes: number
} & (
  | { readonly kind: 'move'; readonly vm: string; readonly from: string | undefined; readonly to: string }
  | { readonly kind: 'sleep' | 'wake'; readonly host: string }
)

/** A placement problem that remains after the planner's steps. `vm` and `host` are ids. */
export type Unmet = {
  readonly goal: Goal
  readonly reason: Reason
  readonly vm?: string
  readonly host?: string
}

/** The planner's result. Each step fits once the steps before it are done. */
export type Plan = { readonly steps: readonly Step[]; readonly unmet: readonly Unmet[] }

export type Parts = Readonly<Record<'memory' | 'rules' | 'load' | 'cost', number>>

/** The rating of a host for one VM: a refusal, or a score in points that is the sum of its parts. */
export type Verdict = { readonly host: string } & (
  | { readonly refusal: Words }
  | {
      readonly refusal?: undefined
      readonly score: number
      readonly parts: Parts
    }
)

/** The simulated loss of one host: where its VMs would go, the VMs for which no host was found, and their total size. */
export type Loss = {
  readonly host: string
  readonly placed: ReadonlyMap<string, string>
  readonly stranded: readonly string[]
  readonly missing: Size
}

export const GAIN_UNITS: Readonly<Record<Goal, string>> = {
  hosts: 'VMs placed',
  rules: 'rules kept',
  spare: 'VMs with room after a failure',
  load: 'hours of overload',
  preferences: 'points',
  power: 'hosts asleep',
  evenness: 'imbalance',
}

/** Returns a key that is equal for two reasons about the same problem. It leaves out a load's figure, which keeps changing. */
export const problemOf = (reason: Reason): string =>
  reason.code === 'load' ? `load ${reason.host} ${reason.resource}` : reasonText(reason)

const RESOURCE_NAMES = { cpu: 'CPU', memory: 'memory', disk: 'disk speed' } as const

export function reasonText(reason: Reason): string {
  switch (reason.code) {
    case 'new':
      return 'it needs a host'
    case 'draining':
      return `${reason.host} is draining`
    case 'lost':
      return `${reason.host} is lost`
    case 'spare':
      return `it makes room for the loss of ${reason.host}`
    case 'no-spare':
      return `the VMs of ${reason.host} would not all fit on the other hosts`
    case 'sleep':
      return `${reason.host} is not needed, and can sleep`
    case 'preferred':
      return `${reason.host} has a better score`
    case 'room-for':
      return `it makes room for ${reason.vm}`
    case 'no-host':
      return `no host can take ${reason.vm}`
    case 'rule':
      return `${reason.vm} breaks a rule: ${reason.host} ${reason.why}`
    case 'stays':
      return `${reason.vm} ${reason.why}`
    case 'load':
      return `the VMs of ${reason.host} ${reason.isNow ? 'need' : 'have needed up to'} ${reason.percent} % of its ${RESOURCE_NAMES[reason.resource]}`
    case 'still-uneven':
      return `no moves were found that bring the imbalance from ${reason.imbalance.toFixed(3)} to ${reason.tolerance}`
    case 'uneven':
      return `the imbalance goes from ${reason.before.toFixed(3)} to ${reason.after.toFixed(3)}`
  }
}
