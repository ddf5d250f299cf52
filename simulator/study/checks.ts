/** Reports whether the safety invariants held in a study's run. */
import type { Violation } from '../scenario.ts'
import type { StudyResult } from './result.ts'
import type { Scene } from './scene.ts'

type Check = StudyResult['checks'][number]

/** The rules that simulator/checkers/guests.ts watches after every event. */
const GUESTS = [
  { rule: 'one owner', name: 'No VM runs on two hosts at once' },
  { rule: 'counting', name: 'No VM loses what it had written to its disk' },
]

/** Returns the checks as "not checked", for a question of `godwit sim` that does not simulate complete peers. */
export const unchecked = (why: string): Check[] =>
  GUESTS.map(({ name }) => ({
    name,
    state: 'not checked',
    why,
  }))

/** Returns the outcome of each check. `violation` is the violation that ended the run early, if any. */
export function checksOf(scene: Scene, violation: Violation | undefined): Check[] {
  const created = scene.vms.filter(({ id }) => id !== undefined)
  const without = 'the network has no VMs'
  const forced = scene.forced.size === 0 ? '' : ', but for VMs that the operator has taken by force'
  const guests = GUESTS.map(({ rule, name }): Check => {
    if (violation?.rule === rule) return { name, state: 'failed', why: violation.message }
    if (violation !== undefined) return { name, state: 'not checked', why: 'the run ended early' }
    if (created.length === 0) return { name, state: 'not checked', why: without }
    return { name, state: 'held', why: `looked at after every event${forced}` }
  })
  return [...guests, remembered(scene, violation)]
}

function remembered(scene: Scene, violation: Violation | undefined): Check {
  const name = 'No VM that was created is forgotten'
  const created = scene.vms.flatMap(({ id, plan }) => (id === undefined ? [] : [{ id, plan }]))
  if (violation !== undefined) return { name, state: 'not checked', why: 'the run ended early' }
  if (created.length === 0) return { name, state: 'not checked', why: 'the network has no VMs' }
  const known = new Set(
    scene.cluster.hosts.flatMap(({ node }) => Object.keys(node?.context.agreement.site.state.vms ?? {})),
  )
  const lost = created.find(({ id }) => !known.has(id))
  if (lost !== undefined)
    return { name, state: 'failed', why: `no peer knows ${lost.plan.site}/${lost.plan.name}` }
  return { name, state: 'held', why: 'looked at in the records of every site at the end' }
}
