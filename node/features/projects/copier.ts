/** At the site's leader: copies the mesh's projects into the site's log. */
import { isDeepStrictEqual } from 'node:util'
import { FLEETS } from '../../../protocols/features.ts'
import type { Done } from '../../../protocols/outcome.ts'
import { Tasks } from '../../base/tasks.ts'
import { projectsOf } from '../../state/projects.ts'
import type { Context } from '../../toolkit/context.ts'
import { caughtUp } from '../../toolkit/old/logs.ts'

/** After a failure. The mesh's log may be out of reach for weeks. */
const RETRY_MS = 5_000

export class ProjectCopier {
  readonly #context: Context
  readonly #tasks: Tasks
  #isBusy = false

  constructor(context: Context) {
    this.#context = context
    this.#tasks = new Tasks(context.ports.clock)
  }

  stop(): void {
    this.#tasks.stop()
  }

  update(): void {
    if (this.#isBusy || !this.#isDue()) return
    this.#isBusy = true
    this.#tasks.after(0, () =>
      this.#copy(({ ok }) =>
        this.#tasks.after(ok ? 0 : RETRY_MS, () => {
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
  #copy(done: Done<unknown>): void {
    const { agreement } = this.#context
    caughtUp(this.#context, 'mesh', (current) => {
      if (!current.ok || !this.#isDue()) return done(current)
      agreement.proposeSite({ kind: 'projects-copy', projects: [...projectsOf(agreement.mesh.state)] }, done)
    })
  }
}
