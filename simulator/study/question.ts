/** A question of an operator, and what one seed answers. */
import type { MeshPlan } from '../plan/mesh-plan.ts'
import type { MeasureKey } from './measures.ts'
import type { Notes } from './notes.ts'
import type { Scene } from './scene.ts'

/** Enough for a median, and to see what is rare but not very rare. */
export const RUNS = 20
/** Of questions whose runs take minutes of virtual time. */
export const LONG_RUNS = 4

export type Question = Asked & {
  readonly name: string
  readonly title: string
  /** What is done to the mesh, and what is measured, in a sentence or two. */
  readonly about: string
  /** What `--target` may name. */
  readonly target?: string
  /** Runs, unless the operator says how many; without it RUNS. */
  readonly runs?: number
  /** Whether sites may have to elect a leader among their remaining peers. */
  readonly stopsLeadersOfSites?: true
  /** What matters most first. */
  readonly measures: readonly MeasureKey[]
  /** Refuses a plan or a target before anything is simulated. @returns why */
  refuses?(plan: MeshPlan, target: string | undefined): string | undefined
}

/** Those of protected VMs are left out for a network that has none. */
export const measuresOf = ({ measures }: Question, { vms }: MeshPlan): MeasureKey[] =>
  measures.filter((key) => !key.startsWith('protected') || vms.some(({ protect }) => protect !== undefined))

type Asked =
  | {
      /** Of a mesh that has formed. */
      run(scene: Scene, notes: Notes, target: string | undefined): void
    }
  | {
      /** Why the invariants of guests are not checked. */
      readonly leavesOut: string
      /** Without whole peers. @returns The virtual seconds that it took. */
      simulate(plan: MeshPlan, seed: number, notes: Notes, target: string | undefined): number
    }
