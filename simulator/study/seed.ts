/**
 * Runs one seed of a `godwit sim` question: forms the mesh, runs the question, and checks the invariants. The answer is
 * plain data, so that a thread can send it back.
 */
import type { Kind, Range } from '../kind.ts'
import type { MeshPlan } from '../plan/mesh-plan.ts'
import { Violation } from '../scenario.ts'
import { checksOf, unchecked } from './checks.ts'
import type { MeasureKey } from './measures.ts'
import { type Finding, Notes } from './notes.ts'
import { QUESTIONS } from './questions.ts'
import type { StudyResult } from './result.ts'
import { Scene } from './scene.ts'

export type StudyJob = Range & {
  readonly question: string
  readonly target: string | undefined
  readonly plan: MeshPlan
}

export type SeedAnswer = {
  readonly seed: number
  readonly ok: boolean
  readonly hash: string
  readonly measures: Readonly<Partial<Record<MeasureKey, number | null>>>
  readonly findings: readonly Finding[]
  readonly checks: StudyResult['checks']
  readonly moments: StudyResult['moments']
  readonly series: StudyResult['series']
  readonly virtualMs: number
  readonly cpuMs: number
}

export const STUDY: Pick<Kind<StudyJob, SeedAnswer, never>, 'name' | 'run'> = {
  name: 'study',
  run({ plan, question, target }, seed, cpuMs) {
    const asked = QUESTIONS.find(({ name }) => name === question)
    if (asked === undefined) throw new Error(`no question ${question}`)
    const beganMs = cpuMs()
    if ('simulate' in asked) {
      const notes = new Notes({ nowMs: 0 })
      const seconds = asked.simulate(plan, seed, notes, target)
      const hash = JSON.stringify(notes.measures)
      return {
        seed,
        ok: true,
        hash,
        ...notes.all(),
        checks: unchecked(asked.leavesOut),
        virtualMs: 1_000 * seconds,
        cpuMs: Math.round(cpuMs() - beganMs),
      }
    }
    const scene = new Scene(plan, seed)
    let notes = new Notes(scene.world)
    let violation: Violation | undefined
    try {
      scene.form(asked.stopsLeadersOfSites === true ? ['mesh', 'site'] : ['mesh'])
      scene.fallQuiet()
      notes = new Notes(scene.world)
      asked.run(scene, notes, target)
    } catch (error) {
      if (!(error instanceof Violation)) throw error
      violation = error
    }
    for (const { plan: vm, refused } of scene.vms)
      if (refused !== '')
        notes.finding(`${vm.site}/${vm.name} could not be created (${refused}), so it is left out.`)
    return {
      seed,
      ok: violation === undefined,
      hash: scene.world.hash(),
      ...notes.all(),
      checks: checksOf(scene, violation),
      virtualMs: Math.round(scene.world.nowMs),
      cpuMs: Math.round(cpuMs() - beganMs),
    }
  },
}
