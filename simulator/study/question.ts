/** Defines a question that an operator can ask `godwit sim`, and how one seed answers it. */
import type { MeshPlan } from '../plan/mesh-plan.ts'
import type { MeasureKey } from './measures.ts'
import type { Notes } from './notes.ts'
import type { Scene } from './scene.ts'

/** The default number of runs. It is enough for a median, and to see rare but not very rare outcomes. */
export const RUNS = 20
/** The number of simulation runs for those questions of `godwit sim` that take minutes of virtual time. */
export const LONG_RUNS = 4

export type Question = Asked & {
  readonly name: string
  readonly title: string
  /** A description in one or two sentences of what is done to the mesh, and what is measured. */
  readonly about: string
  /** A description of the values that `--target` accepts. */
  readonly target?: string
  /** The number of runs if the operator gives none. It defaults to `RUNS`. */
  readonly runs?: number
  /** Whether sites may have to elect a leader among their remaining peers. */
  readonly stopsLeadersOfSites?: true
  /** The figures that this question of `godwit sim` measures, the most important first. */
  readonly measures: readonly MeasureKey[]
  /**
   * Returns why the plan of the simulated mesh, or the target, does not suit this question of `godwit sim`, or
   * `undefined` if both do. It is called before anything is simulated.
   */
  refuses?(plan: MeshPlan, target: string | undefined): string | undefined
}

/** Returns the question's measures. Measures of protected VMs are left out if the network has no such VMs. */
export const measuresOf = ({ measures }: Question, { vms }: MeshPlan): MeasureKey[] =>
  measures.filter((key) => !key.startsWith('protected') || vms.some(({ protect }) => protect !== undefined))

type Asked =
  | {
      /** Answers the question on a simulated mesh that has already formed. */
      run(scene: Scene, notes: Notes, target: string | undefined): void
    }
  | {
      /** The reason why the invariants of guests are not checked for this question. */
      readonly leavesOut: string
      /** Answers the question without simulating complete peers. Returns the virtual seconds that were simulated. */
      simulate(plan: MeshPlan, seed: number, notes: Notes, target: string | undefined): number
    }
