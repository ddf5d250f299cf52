/** At the site's leader: copies the mesh's projects into the site's log. */
import { isDeepStrictEqual } from 'node:util'
import { FLEETS } from '../../../protocols/features.ts'
import type { Routine, Runner } from '../../base/routine.ts'
import { projectsOf } from '../../state/projects.ts'
import { catchUp, proposeSite } from '../../toolkit/logs.ts'
import type { Context } from './context.ts'

/** After a failure. The mesh's log may be out of reach for weeks. */
const RETRY_MS = 5_000

export class ProjectCopier {
  readonly #context: Context
  readonly #runner: Runner
  #isBusy = false

  constructor(context: Context) {
    this.#context = context
    this.#runner = context.bugs.runner('the copying of projects')
  }

  stop(): void {
    this.#runner.stop()
  }

  update(): void {
    if (this.#isBusy || !this.#isDue()) return
    this.#isBusy = true
    this.#runner.after(0, () =>
      this.#runner.run(this.#copy(), ({ ok }) =>
        this.#runner.after(ok ? 0 : RETRY_MS, () => {
          this.#isBusy = false
          this.update()
        }),
      ),
    )
  }

  #isDue(): boolean {
    const { mesh, site } = this.#context.agreement
    if (site.role !== 'leader' || site.level < FLEETS) return false
    return !isDeepStrictEqual(projectsOf(mesh.state), projectsOf(site.state))
  }

  /** A new leader may know less of the mesh's log than the one before, and would bring an old quota back. */
  *#copy(): Routine {
    yield* catchUp(this.#context, 'mesh')
    if (!this.#isDue()) return
    const projects = [...projectsOf(this.#context.agreement.mesh.state)]
    yield* proposeSite(this.#context, { kind: 'projects-copy', projects })
  }
}
