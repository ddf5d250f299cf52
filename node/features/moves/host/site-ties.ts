/**
 * Keeps the mesh's log informed of this site's VMs that are `apart` or `together` by site. Runs at the site's leader.
 *
 * Invariant: a command gives a VM such a hard rule only after the mesh's log has it, so a site that is cut off adds no
 * VM to such a group. Everything else follows later: deletions, soft rules, commands that failed halfway, and entries
 * that a recovery has lost.
 */
import { isDeepStrictEqual } from 'node:util'
import type { VmId } from '../../../../protocols/ids.ts'
import type { Routine } from '../../../base/routine.ts'
import { homeOf } from '../../../state/mesh.ts'
import { deletedUnder } from '../../../state/site.ts'
import { fellowsIn, groupsOfMesh, isBySite, tiesOf } from '../../../state/ties.ts'
import { proposeMesh } from '../../../toolkit/logs.ts'
import { isHard } from '../../../vm/placement-rules.ts'
import type { Dependencies } from './outcome.ts'
import type { MeshCommand } from '../../../state/mesh-machine.ts'
import type { Loop } from '../../../toolkit/loops.ts'

type Vm = { readonly id: VmId; readonly name: string; readonly spec: string }

export const SITE_TIES: Loop<{ moves: { siteTies: SiteTies } }> = {
  name: 'site-ties',
  on: 'site-leader',
  due: ({ moves }) => moves.siteTies.isDue(),
  delayMs: 0,
  // The retry is slow, because the mesh's log may be unreachable for hours.
  retryMs: 10_000,
  *run({ moves }) {
    yield* moves.siteTies.correct()
    return { restMs: 1_000 }
  },
}

export class SiteTies {
  readonly #deps: Dependencies
  /** The VMs whose new rules are being written to the mesh's log, and are not in the site's log yet. */
  readonly #joining = new Set<VmId>()
  /**
   * The applied indexes of the mesh's log and the site's log at the last time that their `apart` and `together` rules
   * matched.
   */
  #agreedAt = ''

  constructor(deps: Dependencies) {
    this.#deps = deps
  }

  /**
   * Commits a VM's new hard site-level rules to the mesh's log, and then runs `commit`, which writes the spec to the
   * site's log.
   */
  *join<T>(vm: Vm, commit: Routine<T>): Routine<T> {
    const { agreement } = this.#deps
    const { id, name } = vm
    const ties = tiesOf(vm).filter(isBySite)
    const before = agreement.site.state.vms[id]
    const added = ties.filter((tie) => !(before && tiesOf(before).some((old) => isDeepStrictEqual(old, tie))))
    const binds = added.some(
      (tie) =>
        isHard(tie) ||
        fellowsIn(groupsOfMesh(agreement.mesh.state), tie, id).some((each) => isHard(each.tie)),
    )
    if (!binds) return yield* commit
    this.#joining.add(id)
    try {
      yield* proposeMesh(this.#deps, { kind: 'vm-ties', vm: id, name, ties, isNew: before === undefined })
      return yield* commit
    } finally {
      this.#joining.delete(id)
      this.#agreedAt = ''
    }
  }

  /**
   * Returns whether the mesh's log may need a correction. That stays true during a `join`, because a command that fails
   * halfway causes no log change that would wake the loop.
   */
  isDue(): boolean {
    const { mesh, site } = this.#deps.agreement
    if (this.#deps.whyCatchingUp() !== undefined) return false
    const at = `${mesh.appliedIndex} ${site.appliedIndex}`
    if (at !== this.#agreedAt && this.#correction() === undefined) this.#agreedAt = at
    return at !== this.#agreedAt || this.#joining.size > 0
  }

  *correct(): Routine {
    if (this.#correction() === undefined) return
    // A new leader catches up first, because it may not have applied a VM that the previous leader created.
    yield* this.#deps.catchUp('site')
    const command = this.#correction()
    if (command !== undefined) yield* proposeMesh(this.#deps, command)
  }

  #correction(): MeshCommand | undefined {
    const { agreement, site: own } = this.#deps
    const mesh = agreement.mesh.state
    const site = agreement.site.state
    for (const id of [...Object.keys(mesh.tied ?? {}), ...Object.keys(site.vms)]) {
      const known = mesh.tied?.[id]
      const vm = site.vms[id]
      const ties = vm === undefined || vm.deleting ? [] : tiesOf(vm).filter(isBySite)
      const name = vm?.name ?? known?.name ?? ''
      if (known === undefined ? ties.length === 0 : isDeepStrictEqual(known, { name, ties })) continue
      const isArriving =
        vm === undefined && mesh.moves[id] !== undefined && deletedUnder(site, id) === undefined
      if (homeOf(mesh, id).site === own && !isArriving && !this.#joining.has(id))
        return { kind: 'vm-ties', vm: id, name, ties, isNew: false }
    }
    return undefined
  }
}
