/**
 * Keeps pinned images and the images of fleets on several hosts. ../images/holder-choice.ts chooses the hosts, repair.ts has
 * them fetch their copies, and own-copies.ts is the part of each chosen host. Start with repair.ts.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { COPY_COMMANDS } from './commands.ts'
import { COPY_CHECKS, OWN_COPIES } from './own-copies.ts'
import { HOLDERS } from './repair.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: { ...COPY_COMMANDS, ...OWN_COPIES },
  loops: [HOLDERS, COPY_CHECKS],
} satisfies Feature<Context>
