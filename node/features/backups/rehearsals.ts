/**
 * Tells whether a VM's backups may be those of a rehearsal. A restore into a new mesh cannot know whether the original
 * site lives on, so its later backups are not simply the newer ones.
 */
import { z } from 'zod'
import { siteIdOfVm, type VmId } from '../../../protocols/ids.ts'
import type { Routine } from '../../base/routine.ts'
import type { Context } from './context.ts'
import { repositoryAt } from './repository.ts'

const written = z.object({ mesh: z.string() })

/**
 * Returns whether `vm` was neither in this mesh nor known to be in that of each earlier twin. A site whose restore has not
 * ended has backups, but no set-up that names its mesh.
 */
export function* mayBeRehearsal(
  context: Context,
  path: string,
  vm: VmId,
  earlier: readonly VmId[],
): Routine<boolean> {
  const repository = repositoryAt(context, path)
  function* meshOf(site: string): Routine<string | undefined> {
    const version = (yield* repository.setups(site)).at(-1)
    return version && written.safeParse(yield* repository.readSetup(version)).data?.mesh
  }
  const others = new Set(earlier.map(siteIdOfVm).filter((site) => site !== siteIdOfVm(vm)))
  const { mesh, sites } = context.agreement.mesh.state
  if (others.size === 0 || siteIdOfVm(vm) in sites) return false
  const own = yield* meshOf(siteIdOfVm(vm))
  if (own === mesh) return false
  for (const site of others) if (((yield* meshOf(site)) ?? own) !== own) return true
  return false
}
